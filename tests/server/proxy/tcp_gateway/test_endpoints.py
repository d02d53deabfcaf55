"""How the gateway picks the next endpoint.

Source: spec/v2/cluster.md section 10; RFC 2782.
"""

import random
from collections import Counter

from etcdpy.base.srv import Record
from etcdpy.server.proxy.tcp_gateway.endpoints import Endpoints


def endpoints(*records: Record) -> Endpoints:
    return Endpoints(records, random.Random(7))


def picks(one: Endpoints, count: int) -> list[str]:
    found = [one.pick() for _ in range(count)]
    return [endpoint.record.target for endpoint in found if endpoint is not None]


A = Record("a", 1)
B = Record("b", 2)
C = Record("c", 3)


def test_endpoints_without_weights_are_used_round_robin() -> None:
    assert picks(endpoints(A, B, C), 7) == [*"abcabca"]


def test_an_inactive_endpoint_is_skipped_until_it_is_reactivated() -> None:
    one = endpoints(A, B, C)
    one.all[1].is_active = False
    assert one.inactive() == [one.all[1]]
    assert picks(one, 4) == [*"acac"]
    one.all[1].is_active = True
    assert Counter(picks(one, 300)) == {"a": 100, "b": 100, "c": 100}


def test_no_endpoint_is_picked_if_all_are_inactive() -> None:
    one = endpoints(A)
    one.all[0].is_active = False
    assert one.pick() is None
    assert endpoints().pick() is None


def test_the_lowest_priority_value_wins_while_it_has_an_active_endpoint() -> None:
    """This holds with and without weights. Without them, etcd ignores priorities."""
    one = endpoints(Record("a", 1, 5), Record("b", 1, 1), Record("c", 1, 1))
    assert picks(one, 4) == [*"bcbc"]
    for endpoint in one.all[1:]:
        endpoint.is_active = False
    assert picks(one, 2) == [*"aa"]


def test_weights_are_shares_of_the_connections() -> None:
    """This holds even if all weights are 1, in which case etcd uses only the first endpoint."""
    counts = Counter(picks(endpoints(Record("a", 1, 0, 1), Record("b", 1, 0, 3)), 4000))
    assert 2.7 < counts["b"] / counts["a"] < 3.3
    even = Counter(picks(endpoints(Record("a", 1, 0, 1), Record("b", 1, 0, 1)), 4000))
    assert 0.9 < even["b"] / even["a"] < 1.1


def test_an_endpoint_without_a_weight_is_rarely_picked_among_weighted_ones() -> None:
    counts = Counter(picks(endpoints(Record("a", 1, 0, 10), B), 10_000))
    assert 50 < counts["b"] < 200
