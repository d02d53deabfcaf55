"""One `FairQueue` keeps order, counts and fairness through thousands of random steps."""

import random
import weakref
from collections import deque
from time import monotonic

import pytest

from etcdpy.base.fair_queue import FairQueue
from tests.base.fairness import Fairness

CLIENTS = "abcd"
CONNECTIONS = range(3)
COST_MAX = 8


class Model:
    """A plain queue for each connection. An item is its client, its connection and a number."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.turns = FairQueue()
        self.queues = {client: {one: deque() for one in CONNECTIONS} for client in CLIENTS}
        self.of_clients = Fairness(COST_MAX, len(CLIENTS))
        self.of_connections = {one: Fairness(COST_MAX, len(CONNECTIONS)) for one in CLIENTS}
        self.arrivals_s = {}  # by item: the times before and after `add`
        self.costs = {}

    def count_of(self, client):
        return sum(map(len, self.queues[client].values()))

    def add(self, client, connection):
        item = (client, connection, len(self.arrivals_s))
        before_s = monotonic()
        self.turns.add(client, connection, item, self.chance.random() < 0.7)
        self.arrivals_s[item] = before_s, monotonic()
        self.queues[client][connection].append(item)

    def remove_first(self, item):
        assert item == self.queues[item[0]][item[1]].popleft()

    def serve(self):
        client, connection, _ = item = self.turns.pop()
        self.remove_first(item)
        cost = self.costs[client, connection]
        self.turns.charge(cost)
        self.of_clients.charge(client, cost)
        self.of_connections[client].charge(connection, cost)

    def reject(self):
        client, connection, _ = item = self.turns.pop_excess()
        queues = self.queues[client]
        assert self.count_of(client) == max(map(self.count_of, CLIENTS))
        assert len(queues[connection]) == max(map(len, queues.values()))
        assert item == queues[connection].pop()

    def sweep(self):
        def is_due(item):
            return item[2] % 4 == 0

        for item in self.turns.pop_while(is_due):
            assert is_due(item)
            self.remove_first(item)
        for queues in self.queues.values():
            assert not any(is_due(queue[0]) for queue in queues.values() if queue)

    def monitor(self):
        before_s = monotonic()
        waits = self.turns.list_waits()
        after_s = monotonic()
        assert sorted(wait.client for wait in waits) == list(filter(self.count_of, CLIENTS))
        for client, count, longest_s in waits:
            first_s = min(self.arrivals_s[one[0]] for one in self.queues[client].values() if one)
            assert count == self.count_of(client)
            assert before_s - first_s[1] <= longest_s <= after_s - first_s[0]

    def check(self, client, connection):
        turns = self.turns
        counts = {one: self.count_of(one) for one in CLIENTS}
        waiting = [one for one in CLIENTS if counts[one]]
        assert len(turns) == sum(counts.values())
        own = len(self.queues[client][connection])
        count = counts[client]
        self.of_clients.set_waiting(waiting)
        for one, queues in self.queues.items():
            self.of_connections[one].set_waiting([key for key in queues if queues[key]])
        # The average may include clients and connections that have just stopped waiting.
        busy = sum(map(bool, self.queues[client].values()))
        if turns.is_long(client, connection):
            assert 2 * (count + 1) * len(CLIENTS) > len(turns)
            assert 2 * (own + 1) * len(CONNECTIONS) > count
        else:
            assert 0 < 2 * (count + 1) * len(waiting) <= len(turns) or (
                0 < 2 * (own + 1) * busy <= count
            )


@pytest.mark.parametrize("seed", [1, 2])
def test_order_counts_and_fairness_hold_while_clients_come_and_go(seed):
    model = Model(seed)
    chance = model.chance
    turns = model.turns
    keys = [(client, connection) for client in CLIENTS for connection in CONNECTIONS]
    steps = [model.serve, model.reject, model.sweep, model.monitor]
    for _ in range(30):
        senders = chance.sample(keys, chance.randint(1, 7))
        model.costs = {key: chance.choice((0, 1, 3, COST_MAX, COST_MAX)) for key in keys}
        adding = 0.2 if len(turns) > 100 else chance.choice((0.4, 0.6, 0.8))
        for _ in range(200):
            if not turns or chance.random() < adding:
                model.add(*chance.choice(senders))
            else:
                chance.choices(steps, (40, 2, 1, 1))[0]()
            model.check(*chance.choice(keys))


class Connection:
    """A key whose lifetime can be observed."""


def test_connections_that_have_left_are_forgotten_also_while_the_queue_is_busy():
    turns = FairQueue()
    known = weakref.WeakSet()
    for _ in range(2000):
        connection = Connection()
        known.add(connection)
        turns.add(connection, connection, None)
        turns.add("old", None, None)
        while len(turns) > 2:
            turns.pop()
            turns.charge(1)
        assert len(known) < 10
    del connection
    turns.pop_while(lambda _: True)
    assert not known
