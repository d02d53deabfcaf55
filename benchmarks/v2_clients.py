"""What many clients send to the v2 API: plain values, JSON, TTLs, locks and lists."""

import json
from collections.abc import Iterator

from benchmarks import throughput, wrk
from benchmarks.samples import Sample
from benchmarks.throughput import Case
from benchmarks.units import cpu_us
from benchmarks.wrk import Requests
from tests.harness.process import Member

CONNECTIONS = 64
KEYS = 1000
RECORD_BYTES = 250
_TTL_S = "3600"  # as in lua/requests.lua; nothing expires during a run
_LOCKS = 100
_HOLDER_BYTES = 16
_REFRESH = Requests("refresh", _LOCKS)
_TAKEN = Requests("taken", _LOCKS, _HOLDER_BYTES)
_LIST = Requests("list", 20, RECORD_BYTES)
#: The only case that has more than one member.
REPLICATED = "PUT of 256 letters to the leader of three"
CASES = tuple(
    Case(name, requests, CONNECTIONS)
    for name, requests in (
        ("GET of 256 letters", throughput.GET),
        ("PUT of 256 letters", Requests("set", KEYS)),
        (REPLICATED, Requests("set", KEYS)),
        ("PUT of 256 letters, with a TTL", Requests("ttl", KEYS)),
        ("PUT of 256 letters, with a TTL and curl's User-Agent", Requests("typed", KEYS)),
        ("PUT of 250 bytes of JSON, with a TTL", Requests("json", KEYS, RECORD_BYTES)),
        ("PUT of 4 kB of JSON, with a TTL", Requests("json", KEYS, 4096)),
        ("Compare-and-swap, with a TTL", Requests("swap", size=_HOLDER_BYTES)),
        ("Refresh", _REFRESH),
        ("PUT with prevExist=false that fails", _TAKEN),
        ("Create with a TTL, then delete", Requests("create", size=_HOLDER_BYTES)),
        ("Recursive quorum GET of 20 keys of 250 bytes of JSON", _LIST),
    )
)


def prepare(member: Member, case: Case) -> None:
    """Write the keys that the case needs, and warm up the member."""
    requests = case.requests
    throughput.prepare(member)
    if requests in (_REFRESH, _TAKEN, _LIST):
        directory = "list" if requests is _LIST else "locks"
        for number in range(requests.keys):
            value = _record(number) if requests is _LIST else "v" * _HOLDER_BYTES
            path = f"/v2/keys/clients/{directory}/{number}"
            member.request("PUT", path, {"value": value, "ttl": _TTL_S})
    wrk.run(member.client_url, case.connections, 1, requests)


def _record(number: int) -> str:
    fields = {f"url{field:04}": f"http://10.0.0.{number}:8008/api" for field in range(5)}
    padding = RECORD_BYTES - len(json.dumps({**fields, "state": ""}))
    return json.dumps({**fields, "state": "v" * padding})


def measure(case: Case, seconds: int, member: Member) -> Iterator[Sample]:
    """Run one round."""
    before_us = cpu_us(member)
    load = wrk.run(member.client_url, case.connections, seconds, case.requests)
    used_us = cpu_us(member) - before_us
    yield Sample(str(case), "req/s", member.kind, load.per_s)
    yield Sample(str(case), "cpu us each", member.kind, used_us / max(1, load.requests))
    if load.errors:
        yield Sample(str(case), "errors", member.kind, load.errors)
