"""The manual's tables of gRPC limits state the values that the source has."""

import re

from etcdpy.http.grpc import admission, ping_policy, reader
from etcdpy.http.grpc.server import DEFAULT_GRPC_LIMITS as DEFAULTS
from etcdpy.http.http2 import frames, header_blocks, hpack, rate_limit
from etcdpy.http.overload.large_requests import CONNECTION_BYTES_MAX
from etcdpy.http.overload.limit_tracking import DEFAULT_LIMITS
from etcdpy.server.proxy.grpc import keep_alives, shared_watches, watch
from etcdpy.server.v3.lease import service
from etcdpy.server.v3.watch import blocked, memory, splitting
from tests.style.files import ROOT

_PAGES = ("reference/limits.md", "internals/http.md")
_ROW = re.compile(r"^\| (.+?) \| (.+?) \|", re.MULTILINE)
_UNITS = {"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "min": 60, "h": 3600}
_NUMBER = re.compile(r"(\d(?:[\d,]*\d)?)(?: (KiB|MiB|min|h)\b)?")

#: The numbers in the second column, by the first in lower case.
ROWS = {
    "request message": [DEFAULTS.message_bytes_max],
    "request metadata": [hpack.FIELDS_BYTES_MAX],
    "continuation frames of a request": [header_blocks.CONTINUATIONS_MAX],
    "open streams": [DEFAULTS.streams_max],
    "request data in flight": [
        frames.WINDOW_DEFAULT,
        admission.STREAM_WINDOW,
        reader.CONNECTION_WINDOW,
    ],
    "unary calls being served": [admission.ACTIVE_BYTES_MAX, admission.CALL_BYTES],
    "incomplete and queued requests": [CONNECTION_BYTES_MAX],
    "buffered requests": [admission.UNREAD_BYTES_MAX],
    "unread responses of streams": [reader.BUFFERED_BYTES_MAX],
    "a stalled request": [DEFAULT_LIMITS.body_timeout_s],
    "an unread response": [DEFAULT_LIMITS.send_timeout_s],
    "idle time before the server pings": [DEFAULTS.ping_interval_s],
    "time to reply to that ping": [DEFAULTS.ping_timeout_s],
    "time between a client's pings": [DEFAULTS.ping_min_s],
    "the same without open calls": [ping_policy.IDLE_PING_INTERVAL_MIN_S],
    "early pings without tls": [ping_policy.STRIKES_MAX],
    "control frames": [
        rate_limit.FRAMES_MAX,
        rate_limit.FRAMES_PER_STREAM,
        rate_limit.FRAMES_PER_S,
        rate_limit.FRAMES_PER_RESPONSE,
    ],
    "what counts as a control frame": [
        rate_limit.UPDATE_BYTES_MIN,
        rate_limit.RAPID_RESET_MS,
        rate_limit.SETTINGS_COST,
    ],
    "pending requests of a stream": [
        service.RENEWALS_MAX,
        keep_alives.REQUESTS_MAX,
        watch.REQUESTS_MAX,
    ],
    "watch events being sent": [
        memory.CONNECTION_SENDING_BYTES_MAX,
        memory.TOTAL_SENDING_BYTES_MAX,
        memory.UNCOUNTED_BYTES,
    ],
    "one watch response": [splitting.RESPONSE_BYTES_MAX, memory.PIECE_BYTES_MIN],
    "buffered watch events": [
        blocked.HELD_BYTES_MAX,
        memory.CONNECTION_HELD_BYTES_MAX,
        memory.TOTAL_HELD_BYTES_MAX,
    ],
    "unread watch events in the grpc proxy": [shared_watches.WAITING_BYTES_MAX],
}


def test_the_tables_of_grpc_limits_have_the_values_of_the_source() -> None:
    text = "".join((ROOT / "docs" / page).read_text() for page in _PAGES)
    found = {}
    for name, limit in _ROW.findall(text):
        numbers = _NUMBER.findall(limit)
        values = [int(digits.replace(",", "")) * _UNITS[unit] for digits, unit in numbers]
        found[name.lower()] = values
    assert {name: found.get(name) for name in ROWS} == ROWS
