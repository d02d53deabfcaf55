"""What operators ask over HTTP: health, version, metrics, variables, the log's level.

Reading needs no credentials, as in etcd.  Changing the log level needs a root user once either API
has authentication enabled.
Source: spec/v2/observability.md sections 1, 2 and 4 to 6, spec/v2/members.md section 6.
"""

import gzip
import logging

from etcdpy import PEER_VERSION
from etcdpy.base.errors import EtcdError
from etcdpy.base.gojson import reader as gojson_reader
from etcdpy.base.gojson import writer as gojson
from etcdpy.base.gojson.fields import fields_of, string_of
from etcdpy.base.gojson.reader import JsonError
from etcdpy.http import form, wire
from etcdpy.http.body_buffer import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.http.wire import JSON_TYPE, TEXT_TYPE, Response
from etcdpy.ops.health import CHECKS
from etcdpy.ops.metrics.exposition import CONTENT_TYPE
from etcdpy.settings.flags.limits import ADMIN_BODY_BYTES_MAX
from etcdpy.v2.backend import Backend

log = logging.getLogger("etcdpy.etcdserver.api.etcdhttp")

LOG_LEVEL_PATH = b"/config/local/log"
#: Each list of checks, and each check alone.
CHECK_PATHS = (
    *(f"/{page}".encode() for page in CHECKS),
    *(f"/{page}/{name}".encode() for page, names in CHECKS.items() for name in names),
)

#: Metrics are mostly repetition: what a higher level saves, it costs in time of the loop.
_GZIP_LEVEL = 1
#: Of a number of 63 bits.
_REVISION_DIGITS_MAX = 18
_VARS_TYPE = b"Content-Type: application/json; charset=utf-8\r\n"
_BAD_BODY = wire.message(400, b'"Invalid json body"')


async def get_health(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /health; the value is a string, as clients expect it."""
    query = exchange.query
    is_local = _values(query, b"serializable")[:1] == ["true"]
    trouble = await backend.monitor.health.find_problem(
        _values(query, b"exclude"), is_local=is_local
    )
    body = gojson.dumps({"health": "false" if trouble else "true", "reason": trouble})
    return wire.text(503, body + b"\n") if trouble else Response(200, TEXT_TYPE, body)


async def get_checks(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /livez and /readyz, and each of their checks alone."""
    page, _, name = exchange.path.decode()[1:].partition("/")
    names = (name,) if name else _wanted_checks(page, _values(exchange.query, b"exclude"))
    found = {name: await backend.monitor.health.check(page, name) for name in names}
    text = "".join(
        f"[-]{name} failed: {trouble}\n" if trouble else f"[+]{name} ok\n"
        for name, trouble in found.items()
    )
    if any(found.values()):
        return wire.text(503, f"{text}\n".encode())
    shown = text if _values(exchange.query, b"verbose") else ""
    return wire.text(200, f"{shown}ok\n".encode())


def _wanted_checks(page: str, excluded: list[str]) -> list[str]:
    """Return the checks of a page that are not left out; who leaves out others is warned."""
    unknown = sorted({name for name in excluded if name and name not in CHECKS[page]})
    if unknown:
        log.warning("some health checks cannot be excluded: %s", ", ".join(unknown))
    return [name for name in CHECKS[page] if name not in excluded]


def _values(raw_query: bytes, name: bytes) -> list[str]:
    """Return all values that a query has for a name."""
    found = []
    for field in raw_query.split(b"&"):
        values: dict[bytes, bytes] = {}
        form.parse(field, values)
        found += [value.decode("utf-8", "replace") for key, value in values.items() if key == name]
    return found


async def get_probing(backend: Backend, exchange: Exchange) -> Response:
    """Answer /raft/probing, by which real members measure round trips: any method, always 200."""
    now = gojson.format_time(backend.now_ns())
    return Response(200, TEXT_TYPE, b'{"OK":true,"Now":"%b"}\n' % now.encode())


async def get_checksum(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /members/hashkv, by which members compare v3's keys up to a revision."""
    (revision,) = _values(exchange.query, b"revision")[:1] or ("0",)
    if not revision.isdecimal() or len(revision) > _REVISION_DIGITS_MAX:
        return wire.text(400, b"invalid revision\n")
    try:
        return Response(200, JSON_TYPE, gojson.dumps(await backend.monitor.hash_kv(int(revision))))
    except EtcdError as error:
        return wire.text(400, error.cause + b"\n")


async def get_version(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /version on a client port, with the version that the member reports."""
    reported, agreed = backend.reported, backend.cluster_version
    versions = {
        "etcdserver": reported.text,
        "etcdcluster": reported.cluster_version(agreed) if agreed else "not_decided",
    }
    if reported.has_3_6:
        versions["storage"] = reported.line
    return Response(200, JSON_TYPE, gojson.dumps(versions))


async def get_peer_version(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /version on the peer port, where a joining member checks its compatibility."""
    cluster_version = backend.cluster_version or "not_decided"
    versions = {"etcdserver": PEER_VERSION, "etcdcluster": cluster_version}
    return Response(200, JSON_TYPE, gojson.dumps(versions))


async def get_metrics(backend: Backend, exchange: Exchange) -> Response:
    """Answer /metrics: any method, as by etcd."""
    return show_metrics(backend.monitor.render_metrics(), exchange.header("Accept-Encoding"))


def show_metrics(text: bytes, accept_encoding: str) -> Response:
    """Return the answer that shows rendered metrics, compressed where the client understands it."""
    if is_gzip_accepted(accept_encoding):
        packed = gzip.compress(text, _GZIP_LEVEL, mtime=0)
        return Response(200, b"Content-Encoding: gzip\r\n" + CONTENT_TYPE, packed)
    return Response(200, CONTENT_TYPE, text)


def is_gzip_accepted(accept_encoding: str) -> bool:
    """Tell whether a client takes gzip, as the real server reads its header."""
    words = [part.strip() for part in accept_encoding.split(",")]
    return any(word == "gzip" or word.startswith("gzip;") for word in words)


async def get_vars(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /debug/vars: one variable a line."""
    lines = [
        b"%b: %b" % (gojson.quote(name.encode()), gojson.dumps(value))
        for name, value in backend.monitor.variables().items()
    ]
    return Response(200, _VARS_TYPE, b"{\n%b\n}\n" % b",\n".join(lines))


async def put_log_level(backend: Backend, exchange: Exchange) -> Response:
    """Answer PUT /config/local/log: `{"Level":"DEBUG"}`, the key in any case."""
    if refusal := await backend.authority.authorize_shared_route(exchange.caller, exchange.path):
        return refusal
    try:
        level = _read_level(await exchange.read_whole(ADMIN_BODY_BYTES_MAX))
    except (BodyError, JsonError):
        return _BAD_BODY
    if not backend.monitor.set_log_level(level):
        words = f"Invalid log level {level}".encode("utf-8", "surrogateescape")
        return wire.message(400, gojson.quote(words))
    return Response(204, is_length_hidden=True)


def _read_level(body: bytes) -> str:
    """Return what the body names, empty where it names nothing.  Raises: JsonError."""
    level = ""
    # Go's decoder reads one value and leaves what follows.
    for name, field in fields_of(gojson_reader.parse_first(body)):
        if name == "level":
            level = string_of(field, level)
    return level
