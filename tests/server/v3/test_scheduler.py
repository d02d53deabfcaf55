"""Turns: what is short is done at once, what is long shares a millisecond of each turn."""

from etcdpy.server.v3.scheduler import ITERATION_BUDGET_S, Scheduler
from tests.http.grpc.client import Loop


class Job:
    """So many slices, each of which takes so long."""

    def __init__(self, hall: "Hall", name: str, slices: int, slice_s: float) -> None:
        self.hall, self.name, self.slices, self.slice_s = hall, name, slices, slice_s

    def step(self) -> bool:
        self.hall.now_s += self.slice_s
        self.hall.done.append(self.name)
        self.slices -= 1
        return self.slices > 0


class Hall:
    """Turns on a loop and a clock of their own."""

    def __init__(self) -> None:
        self.loop, self.now_s = Loop(), 0.0
        self.done: list[str] = []
        self.turns = Scheduler(self.loop.call_soon, lambda: self.now_s)

    def add(self, name: str, slices: int, slice_s: float) -> None:
        self.turns.add(Job(self, name, slices, slice_s))

    def turn(self) -> str:
        """Run a turn of the loop; return who had a slice."""
        self.done.clear()
        self.loop.turn()
        return "".join(self.done)


def test_short_jobs_are_done_at_once_while_there_is_time() -> None:
    hall = Hall()
    for name in "abcd":
        hall.add(name, 1, 0.4 * ITERATION_BUDGET_S)
    assert hall.done == ["a", "b", "c"]
    assert hall.turn() == "d"
    hall.turn()
    assert not hall.loop.due  # nothing is left that wakes the loop


def test_long_jobs_take_turns() -> None:
    hall = Hall()
    hall.add("a", 3, ITERATION_BUDGET_S)
    hall.add("b", 2, ITERATION_BUDGET_S)
    hall.add("c", 1, 0)
    assert hall.done == ["a"]
    assert [hall.turn() for _ in range(5)] == ["a", "b", "ca", "b", ""]
