"""Clients, and the connections of a client, take turns at a shared queue."""

from collections import Counter

from etcdpy.base.fair_queue import FairQueue


def serve(turns, count, cost_of=lambda _: 1):
    served = []
    for _ in range(count):
        served.append(turns.pop())
        turns.charge(cost_of(served[-1]))
    return served


def test_a_quiet_client_passes_a_client_with_many_connections():
    turns = FairQueue()
    for number in range(5000):
        turns.add("noisy", number % 100, "noisy")
    serve(turns, 150)
    turns.add("quiet", 0, "quiet")
    assert "quiet" in serve(turns, 2)


def test_a_quiet_connection_passes_the_busy_ones_of_its_client():
    turns = FairQueue()
    for number in range(5000):
        turns.add("server", number % 100, "busy")
    serve(turns, 250)
    turns.add("server", "quiet", "quiet")
    assert "quiet" in serve(turns, 2)


def test_a_client_with_one_costly_item_at_a_time_is_not_new_each_time():
    turns = FairQueue()
    costs = {"small": 1, "large": 100}
    served = Counter()
    for _ in range(2000):
        turns.add("small", None, "small")
    for _ in range(1000):
        if all(wait.client != "large" for wait in turns.list_waits()):
            turns.add("large", None, "large")
        served.update(serve(turns, 1, costs.get))
    assert served["large"] <= 11


def test_new_connections_do_not_starve_an_old_one():
    turns = FairQueue()
    served = Counter()
    for _ in range(100):
        turns.add("client", "old", "old")
    for number in range(100):
        turns.add("client", (number, 1), "new")
        turns.add("client", (number, 2), "new")
        served.update(serve(turns, 1))
    assert served["old"] >= 40


def test_short_first_turns_do_not_alternate_with_long_ones():
    turns = FairQueue()
    costs = {"long": 100, "short": 1}
    for _ in range(100):
        turns.add("client", "busy", "long")
    serve(turns, 2, costs.get)
    for number in range(50):
        turns.add("client", number, "short")
    assert serve(turns, 52, costs.get).count("short") == 50


def test_a_quiet_connection_passes_busy_ones_that_began_to_wait_before_it():
    turns = FairQueue()
    for number in range(100):
        turns.add("client", number, "busy", is_quiet=False)
    turns.add("client", "quiet", "quiet")
    assert serve(turns, 1) == ["quiet"]


def test_a_queue_is_long_only_if_its_client_and_its_connection_have_much():
    turns = FairQueue()
    assert turns.is_long("a", 1)
    for item in range(20):
        turns.add("a", item % 2, item)
    assert [turns.is_long(*key) for key in (("a", 1), ("a", 2), ("b", 1))] == [True, False, False]
