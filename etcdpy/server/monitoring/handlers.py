"""HTTP handlers for health, version, metrics, debug variables and the log level.

As in etcd, reading needs no credentials. Changing the log level needs a root user once either API
has authentication enabled.

Source: spec/v2/observability.md sections 1, 2 and 4 to 6, spec/v2/members.md section 6.
"""

import logging
import time
import zlib

from etcdpy.base.condition import header_of
from etcdpy.base.errors import EtcdError, UnreadableVersionError
from etcdpy.base.go.gojson import reader as gojson_reader
from etcdpy.base.go.gojson import writer as gojson
from etcdpy.base.go.gojson.fields import fields_of, string_of
from etcdpy.base.go.gojson.reader import JsonError
from etcdpy.base.versions import PEER_VERSION
from etcdpy.cluster.peers.protocol import CLUSTER_ID, SENDER
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import form, wire
from etcdpy.http.messages.body_buffer import BodyError
from etcdpy.http.messages.wire import JSON_TYPE, TEXT_TYPE, Response
from etcdpy.server.monitoring.health import CHECKS
from etcdpy.server.monitoring.metrics.exposition import CONTENT_TYPE
from etcdpy.server.settings.flags.limits import ADMIN_BODY_BYTES_MAX
from etcdpy.server.v2.auth.admin import authorize_shared_route
from etcdpy.server.v2.backend import Backend

log = logging.getLogger("etcdpy.etcdserver.api.etcdhttp")

LOG_LEVEL_PATH = b"/config/local/log"
#: `/livez`, `/readyz`, and the path of each individual check below them.
CHECK_PATHS = (
    *(f"/{page}".encode() for page in CHECKS),
    *(f"/{page}/{name}".encode() for page, names in CHECKS.items() for name in names),
)

#: Metrics compress well even at gzip level 1, and higher levels would block the event loop for
#: longer.
_GZIP_LEVEL = 1
#: Any number with this many digits fits in 63 bits.
_REVISION_DIGITS_MAX = 18
_VARS_TYPE = b"Content-Type: application/json; charset=utf-8\r\n"
_BAD_BODY = wire.message(400, b'"Invalid json body"')


async def get_health(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /health. The `health` field is a string, as clients expect."""
    query = exchange.query
    is_local = _values(query, b"serializable")[:1] == ["true"]
    problem = await backend.monitor.health.find_problem(
        _values(query, b"exclude"), is_local=is_local
    )
    body = gojson.dumps({"health": "false" if problem else "true", "reason": problem})
    return wire.text(503, body + b"\n") if problem else Response(200, TEXT_TYPE, body)


async def get_checks(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /livez, GET /readyz and the paths of their individual checks."""
    page, _, name = exchange.path.decode()[1:].partition("/")
    names = (name,) if name else _selected_checks(page, _values(exchange.query, b"exclude"))
    problems = {name: await backend.monitor.health.check(page, name) for name in names}
    text = "".join(
        f"[-]{name} failed: {problem}\n" if problem else f"[+]{name} ok\n"
        for name, problem in problems.items()
    )
    if any(problems.values()):
        return wire.text(503, f"{text}\n".encode())
    shown = text if _values(exchange.query, b"verbose") else ""
    return wire.text(200, f"{shown}ok\n".encode(), header_of(backend.monitor.health.condition_text))


def _selected_checks(page: str, excluded: list[str]) -> list[str]:
    """Return the checks of `page` that are not excluded, and warn about unknown exclusions."""
    unknown = sorted({name for name in excluded if name and name not in CHECKS[page]})
    if unknown:
        log.warning("some health checks cannot be excluded: %s", ", ".join(unknown))
    return [name for name in CHECKS[page] if name not in excluded]


def _values(raw_query: bytes, name: bytes) -> list[str]:
    """Return all values of one query parameter."""
    return [value.decode("utf-8", "replace") for value in form.find_values(raw_query, name)]


async def get_probing(backend: Backend, exchange: Exchange) -> Response:
    """Handle /raft/probing, which etcd uses to measure round trips. Any method returns 200.

    A request that names its sender, which etcd's does not, also learns which member responds.
    """
    now = gojson.format_time(time.time_ns())  # this machine's time, not the cluster's
    headers = TEXT_TYPE
    if exchange.header(SENDER):
        headers += f"{CLUSTER_ID}: {backend.cluster_id:x}\r\n".encode()
        headers += f"{SENDER}: {backend.member_id:x}\r\n".encode()
    return Response(200, headers, b'{"OK":true,"Now":"%b"}\n' % now.encode())


async def get_checksum(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /members/hashkv, which peers use to compare their v3 keys up to a revision."""
    if rejection := backend.monitor.check_peer(exchange):
        return rejection
    revisions = _values(exchange.query, b"revision")
    revision = revisions[0] if revisions else "0"
    if not revision.isdecimal() or len(revision) > _REVISION_DIGITS_MAX:
        return wire.text(400, b"invalid revision\n")
    try:
        return Response(200, JSON_TYPE, gojson.dumps(await backend.monitor.hash_kv(int(revision))))
    except EtcdError as error:
        return wire.text(400, error.cause + b"\n")
    except UnreadableVersionError as error:
        return wire.text(503, f"{error.client_text}\n".encode())


async def get_version(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /version on a client port, with the version that the member reports."""
    reported = backend.reported
    agreed = backend.cluster_version
    versions = {
        "etcdserver": reported.text,
        "etcdcluster": reported.cluster_version(agreed) if agreed else "not_decided",
    }
    if reported.has_3_6:
        versions["storage"] = reported.line
    return Response(200, JSON_TYPE, gojson.dumps(versions))


async def get_peer_version(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /version on the peer port, where a joining member checks its compatibility."""
    cluster_version = backend.cluster_version or "not_decided"
    versions = {"etcdserver": PEER_VERSION, "etcdcluster": cluster_version}
    return Response(200, JSON_TYPE, gojson.dumps(versions))


async def get_metrics(backend: Backend, exchange: Exchange) -> Response:
    """Handle /metrics. As in etcd, any method is accepted."""
    return show_metrics(backend.monitor.render_metrics(), exchange.header("Accept-Encoding"))


def show_metrics(text: bytes, accept_encoding: str) -> Response:
    """Return the response for rendered metrics, compressed if the client accepts gzip."""
    if is_gzip_accepted(accept_encoding):
        packed = zlib.compress(text, _GZIP_LEVEL, wbits=zlib.MAX_WBITS + 16)  # with gzip's header
        return Response(200, b"Content-Encoding: gzip\r\n" + CONTENT_TYPE, packed)
    return Response(200, CONTENT_TYPE, text)


def is_gzip_accepted(accept_encoding: str) -> bool:
    """Return whether an Accept-Encoding header allows gzip, parsing it as etcd does."""
    encodings = [part.strip() for part in accept_encoding.split(",")]
    return any(encoding == "gzip" or encoding.startswith("gzip;") for encoding in encodings)


async def get_vars(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /debug/vars. The response has one variable per line."""
    lines = [
        b"%b: %b" % (gojson.quote(name.encode()), gojson.dumps(value))
        for name, value in backend.monitor.variables().items()
    ]
    return Response(200, _VARS_TYPE, b"{\n%b\n}\n" % b",\n".join(lines))


async def put_log_level(backend: Backend, exchange: Exchange) -> Response:
    """Handle PUT /config/local/log with a body like `{"Level":"DEBUG"}`; the key ignores case."""
    if error_response := await authorize_shared_route(
        backend.access, exchange.caller, exchange.path
    ):
        return error_response
    try:
        level = _read_level(await exchange.read_whole(ADMIN_BODY_BYTES_MAX))
    except BodyError, JsonError:
        return _BAD_BODY
    if not backend.monitor.set_log_level(level):
        message = f"Invalid log level {level}".encode("utf-8", "surrogateescape")
        return wire.message(400, gojson.quote(message))
    return Response(204, is_length_hidden=True)


def _read_level(body: bytes) -> str:
    """Return the log level in a request body, or "" if it has none. Raises: JsonError."""
    level = ""
    # Go's decoder reads one value and ignores any data after it.
    for name, field in fields_of(gojson_reader.parse(body, is_all=False)):
        if name == "level":
            level = string_of(field, level)
    return level
