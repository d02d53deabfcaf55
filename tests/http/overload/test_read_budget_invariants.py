"""One read budget and its backlogs, through thousands of random arrivals on a virtual clock."""

import random
from collections import deque
from functools import partial

from etcdpy.http.overload.read_budget import (
    ITERATION_BUDGET_S,
    QUIET_BYTES_MAX,
    Backlog,
    ReadBudget,
)
from tests.base.fairness import Fairness

COSTS_S = {"a": 0.0002, "b": 0.001, "c": 0.002, "d": 0.004}


class Port:
    """Handles requests as a connection does: at once within the budget, or else in its turn."""

    def __init__(self):
        self.now_s = 0.0
        self.due = []
        self.budget = ReadBudget(self.due.append, lambda: self.now_s)
        self.budget.cpu_clock = self.budget.clock
        self.queues = {client: deque() for client in COSTS_S}
        self.fairness = Fairness(max(COSTS_S.values()) + 1e-9, len(COSTS_S))

    def list_waiting(self):
        return [client for client, queue in self.queues.items() if queue]

    def receive(self, client, number):
        if self.now_s < self.budget.until_s or self.budget.renew():
            assert not self.list_waiting(), "it passes those that wait"
            assert self.budget.has_time()
            self.now_s += COSTS_S[client]
        else:
            self.queues[client].append(number)
            self.budget.wait(client, 0, partial(self.take_turn, client, number))
            self.fairness.set_waiting(self.list_waiting())

    def take_turn(self, client, number):
        self.now_s += COSTS_S[client]
        self.turns.append((client, number))  # checked later: the budget catches exceptions

    def iterate(self):
        """Run the callbacks of one loop iteration."""
        began_s = self.now_s
        was_waiting = self.list_waiting()
        self.turns = []
        assert len(self.due) <= 1
        if self.due:
            self.due.pop()()
        for client, number in self.turns:
            assert number == self.queues[client].popleft()
            self.fairness.charge(client, COSTS_S[client])
            self.fairness.set_waiting(self.list_waiting())
        assert bool(self.turns) == bool(was_waiting)
        if self.turns:
            assert self.now_s - COSTS_S[self.turns[-1][0]] < began_s + ITERATION_BUDGET_S + 1e-9
        is_spent = self.now_s >= began_s + ITERATION_BUDGET_S
        assert is_spent or not self.list_waiting()
        if self.turns and not is_spent:
            assert self.now_s < self.budget.until_s, "the rest of the budget is usable"


def test_each_iteration_keeps_its_budget_and_waiting_clients_get_equal_time():
    chance = random.Random(1)
    port = Port()
    for _ in range(60):
        clients = chance.choices(list(COSTS_S), k=3)
        count_max = 1 if len(port.budget.waiting) > 50 else chance.choice((2, 12))
        for _ in range(40):
            began_s = port.now_s
            for _ in range(chance.randint(0, count_max)):
                port.receive(chance.choice(clients), chance.random())
            assert port.now_s - began_s < 2 * ITERATION_BUDGET_S + max(COSTS_S.values())
            port.iterate()
    while port.due:
        port.iterate()
    assert not port.list_waiting()


def test_backlogs_return_all_input_in_order_and_date_a_batch_by_its_last_input():
    chance = random.Random(1)
    port = Port()
    backlogs = {Backlog(port.budget): deque() for _ in range(3)}
    for step in range(5000):
        backlog, inputs = chance.choice(list(backlogs.items()))
        port.now_s += chance.choice((0.001, 0.001, 0.03))
        kind = chance.random()
        if kind < 0.7:
            data = bytes([step % 256]) * chance.choice((1, 500, QUIET_BYTES_MAX))
            backlog.add(data)
            inputs.append((port.now_s, data))
        elif kind < 0.98:
            rest = backlog.take()
            times_s = []
            assert bool(rest) == bool(inputs)
            size = len(rest)
            while rest:
                arrival_s, data = inputs.popleft()
                assert rest.startswith(data)
                rest = rest[len(data) :]
                times_s = [*times_s, arrival_s]
            if times_s:
                assert backlog.arrival_s == times_s[-1]
                assert size <= QUIET_BYTES_MAX or times_s[-1] - times_s[0] < 0.1
        else:
            backlog.clear()
            inputs.clear()
        assert backlog.is_empty == (not inputs)
        held = (len(data) for one in backlogs.values() for _, data in one)
        assert port.budget.held_bytes == sum(held)
