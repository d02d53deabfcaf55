"""The results that each table of the published pages shows, with readable labels."""

from benchmarks import curl, few_clients, production, starts, v2_clients
from benchmarks.summary import Selection


def _production(name: str, unit: str, label: str = "") -> Selection:
    """Return a row with passwords, and the same row without."""
    return {
        (production.case_name(name, has_password=word == "with"), unit): (
            f"{label or name}, {word} passwords"
        )
        for word in ("with", "without")
    }


PRODUCTION: Selection = {
    key: label for one in production.CASES for key, label in _production(one.name, "req/s").items()
}
_AT_REST = production.case_name(production.AT_REST, has_password=True)
PRODUCTION_COSTS: Selection = {
    (_AT_REST, "MiB"): production.AT_REST,
    (_AT_REST, "cpu ms a second"): production.AT_REST,
    **_production(production.ETCDCTL, "ms"),
}
_BUSY = ("req/s", "cpu us each", "p99 ms")
_PACED = ("cpu us each", "p50 ms", "p99 ms")
KUBERNETES: Selection = {
    (f"Kubernetes, {mode}, {size}", unit): f"{mode.capitalize()}, {size}"
    for mode, units in (("busy", _BUSY), ("paced", _PACED))
    for size in ("1 member", "3 members")
    for unit in units
}
README: Selection = {
    ("curl: GET", "req/s"): "v2 GET, a new connection each, as with curl",
    ("curl: PUT", "req/s"): "v2 PUT, a new connection each, as with curl",
    ("Kubernetes, busy, 3 members", "req/s"): "v3, the load of Kubernetes, 3 members",
    (starts.RESTART, "s to ready"): "Restart of a member without keys",
}
STARTS: Selection = {
    (starts.START, "s to ready"): "First start",
    (starts.RESTART, "s to ready"): "Restart after `kill -9`",
}
FEW_CLIENTS: Selection = {
    (case.name, "req/s"): case.name.removeprefix("v2 ") for case in few_clients.CASES
}
_EVENTS = "v3 Events for 1,000 watchers by Go's client"
V3: Selection = {
    ("v3 Put, 64 conn", "req/s"): "Put, 64 clients",
    ("v3 Put by Go's client, 64 conn", "req/s"): "Put, 64 Go clients",
    ("v3 Put, 3 members, leader, 64 conn", "req/s"): "Put to the leader of 3, 64 clients",
    ("v3 Put, 3 members, follower, 64 conn", "req/s"): "Put to a follower, 64 clients",
    ("v3 Txn by Go's client, 64 conn", "req/s"): "Compare-and-put Txn, 64 Go clients",
    ("v3 Range, 64 conn", "req/s"): "Range, 64 clients",
    ("v3 Range by Go's client, 64 conn", "req/s"): "Range, 64 Go clients",
    ("v3 Range of 1,000 keys, 16 conn", "req/s"): "Range of 1,000 keys, 16 clients",
    ("v3 KeepAlive by Go's client, 64 conn", "req/s"): "`KeepAliveOnce`, 64 Go clients",
    (f"{_EVENTS}, 100 conn", "req/s"): "Events for 1,000 watchers, 100 Go clients",
}
_V2_KEYS = "50,000 keys"
_V3_KEYS = "1,000,000 v3 keys"
STORES: Selection = {
    (f"{_V2_KEYS}: restart", "s to ready"): "50,000 v2 keys: restart",
    (f"{_V2_KEYS}: memory after the load", "MiB"): "50,000 v2 keys: after loading",
    (f"{_V2_KEYS}: recursive GET", "s"): "50,000 v2 keys: read all",
    (f"{_V2_KEYS} expire at once", "s until all are gone"): "50,000 v2 keys: all expire at once",
    (f"{_V3_KEYS}: restart", "s to ready"): "A million v3 keys: restart",
    (f"{_V3_KEYS}: memory after the load", "MiB"): "A million v3 keys: after loading",
    (f"{_V3_KEYS}: Range of all", "s"): "A million v3 keys: read all",
    (f"{_V3_KEYS}: DeleteRange of all", "s"): "A million v3 keys: delete all",
}
EMBEDDED: Selection = {
    ("start in Python: first Server", "cpu ms"): "Start of the first `Server` in a process",
    ("start in Python: further Server", "cpu ms"): "Start of a further `Server`",
    ("start in Python: empty store for the next test", "ms"): "The `etcd` fixture, between tests",
}
V2_CLIENTS: Selection = {(str(case), "req/s"): case.name for case in v2_clients.CASES}
#: By the name of their block.
SELECTIONS: dict[str, Selection] = {
    "readme": README,
    "production": PRODUCTION,
    "production_costs": PRODUCTION_COSTS,
    "curl": {(case.name, "req/s"): case.name.removeprefix("curl: ") for case in curl.CASES},
    "few_clients": FEW_CLIENTS,
    "few_clients_latency": {(case, "p99 ms"): label for (case, _), label in FEW_CLIENTS.items()},
    "v2_clients": V2_CLIENTS,
    "kubernetes": KUBERNETES,
    "v3": V3,
    "starts": STARTS,
    "stores": STORES,
    "embedded": EMBEDDED,
}
