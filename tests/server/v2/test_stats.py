"""GET /v2/stats/*."""

import json

from etcdpy.server.v2.stats import get_leader, get_self, get_store
from tests.http.backend import TreeBackend
from tests.http.direct_calls import call_handler


def test_stats_are_json_without_newline_or_cluster_id() -> None:
    backend = TreeBackend()
    for handler in (get_self, get_leader, get_store):
        response = call_handler(handler, backend)
        assert response.status == 200
        assert response.headers == b"Content-Type: application/json\r\n"
        assert response.body.endswith(b"}")


def test_the_store_shows_its_counters() -> None:
    backend = TreeBackend()
    counted = json.loads(call_handler(get_store, backend).body)["getsFail"]
    backend.access.v2.store.is_enabled()
    counters = json.loads(call_handler(get_store, backend).body)
    assert counters["setsSuccess"] == 2
    assert counters["createSuccess"] == 1
    assert counters["getsFail"] == counted + 1
    assert list(counters)[-2:] == ["expireCount", "watchers"]


def test_only_the_leader_has_leader_stats() -> None:
    backend = TreeBackend()
    backend.has_leader = False
    response = call_handler(get_leader, backend)
    assert (response.status, response.body) == (403, b'{"message":"not current leader"}')
