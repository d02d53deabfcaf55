"""The manual's tables of gRPC limits state the values that the source has."""

import re

from etcdpy.http.grpc import ping_policy
from etcdpy.http.grpc.server import DEFAULT_GRPC_LIMITS as DEFAULTS
from etcdpy.http.http2 import hpack
from etcdpy.http.overload.limit_tracking import DEFAULT_LIMITS
from tests.style.files import ROOT

_PAGE = ROOT / "docs/reference/limits.md"
_ROW = re.compile(r"^\| (.+?) \| (.+?) \|", re.MULTILINE)
_UNITS = {"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "min": 60, "h": 3600}
_NUMBER = re.compile(r"(\d(?:[\d,]*\d)?)(?: (KiB|MiB|min|h)\b)?")

#: The numbers in the second column, by the first in lower case.
ROWS = {
    "request metadata": [hpack.FIELDS_BYTES_MAX],
    "open streams": [DEFAULTS.streams_max],
    "a stalled request": [DEFAULT_LIMITS.body_timeout_s],
    "an unread response": [DEFAULT_LIMITS.send_timeout_s],
    "idle time before the server pings": [DEFAULTS.ping_interval_s],
    "time to reply to that ping": [DEFAULTS.ping_timeout_s],
    "time between a client's pings": [DEFAULTS.ping_min_s],
    "the same without open calls": [ping_policy.IDLE_PING_INTERVAL_MIN_S],
}


def test_the_tables_of_grpc_limits_have_the_values_of_the_source() -> None:
    text = _PAGE.read_text()
    found = {}
    for name, limit in _ROW.findall(text):
        numbers = _NUMBER.findall(limit)
        values = [int(digits.replace(",", "")) * _UNITS[unit] for digits, unit in numbers]
        found[name.lower()] = values
    assert {name: found.get(name) for name in ROWS} == ROWS
