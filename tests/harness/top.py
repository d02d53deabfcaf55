"""Sample activity reports, a server that returns them, and a runner for `etcdctl top`."""

import json
from types import SimpleNamespace

from etcdpy.base.api_warnings import ACTIVITY_PATH
from etcdpy.pb.messages.api_status import ActivityResponse
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.scripted import scripted

HOSTILE = "a\x1b]0;x\x07\r\n\x9b\u202e\u2066\u200d\ufe0f\ud800\x7f日本語e\u0301"
RATES = {
    "requests_per_s": 1234.5,
    "writes_per_s": 0.5,
    "bytes_in_per_s": 8200,
    "bytes_out_per_s": 0,
    "time_ms_per_s": 12.25,
    "watchers": 3,
}


def make_report(name="web", rows_count=30):
    member = {"id": "8e9e05c52164694d", "name": name, "role": "leader", "leader": "8e", "term": 2}
    member |= {"lag": 0, "revision": 42, "db_bytes": 20480, "keys": 7, "leases": 1, "watchers": 3}
    member |= {"is_healthy": True, "error": "", "requests_per_s": 1234.5, "p99_ms": 1.5}
    dead = {"id": "91bc3c398fb3c146", "name": "", "role": "unknown", "is_healthy": False}
    client = {"kind": "user", "name": name, "limited_per_s": 0, "prefix": f"/{name}/", **RATES}
    return {
        "cluster_id": "cdf818194e3a8c32",
        "is_complete": True,
        "totals": {"requests_per_s": 1234.5, "p50_ms": 0.25, "p99_ms": 1.5, "watchers": 3},
        "members": [member, dead | {"error": "unreachable"}],
        "clients": [client] * rows_count,
        "prefixes": [{"api": "v3", "prefix": f"/{name}/", **RATES}] * rows_count,
        "alarms": [{"member_id": "8e9e05c52164694d", "alarm": "NOSPACE"}],
        "backup": {"url": f"file:///{name}", "revision": 41, "lag_s": 0.5, "error": ""},
    }


def top(endpoints, *words):
    code, out, err = run(["top", *words], {"ETCDCTL_ENDPOINTS": endpoints}, b"", "/")
    return code, out.decode(), err.decode()


def response_of(report):
    data = report if isinstance(report, bytes) else json.dumps(report).encode()
    return SimpleNamespace(SerializeToString=ActivityResponse(report=data).encode)


def serving(report):
    return scripted({ACTIVITY_PATH: [response_of(report)]})
