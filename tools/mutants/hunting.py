"""A pytest plugin that runs each mutant against the tests that reach it, until one fails.

Each test module first runs without mutants, to record what its tests reach. Those that reach living
mutants run again with all of these on, and only a failure is repeated with fewer of them. Tests
that start processes come last, when few mutants live, so they run at once with these on. Survivors
therefore share one run of the suite. One of them can hide another, but a kill is always confirmed
with the mutant alone.
"""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby
from pathlib import Path

import pytest

from tools.mutants import forking
from tools.mutants.drawing import Mutant
from tools.mutants.forking import FORK, Stop, Test

OPTIONS = [
    "-qq",
    "--no-summary",
    "--assert=plain",
    "--capture=sys",
    "-m",
    "not soak and not acceptance",
]
#: The time for a test without mutants, and for the tests of a mutant that runs at import.
_TIMEOUT_S = 120
#: With mutants, a test hangs if it takes this many times as long as without, plus `grace_s`.
_SLOWDOWN_MAX = 3
#: The suspects of a failure are split into this many groups. Each level may cost a hang.
_GROUP_COUNT = 4


def distance(module: Path, source: Path) -> int:
    """Return how far a test module is from a source file: 0 for its own, 1 in its folder, etc."""
    own = Path("tests", *source.parts[1:-1], f"test_{source.name}")
    return next(
        steps for steps, one in enumerate((own, *own.parents)) if module.is_relative_to(one)
    )


class Hunt:
    """The results are in shared memory, because several forks work on them."""

    def __init__(
        self,
        mutants: list[Mutant],
        options: Sequence[str],
        *,
        jobs: int,
        end_s: float,
        grace_s: float,
        is_quick: bool,
    ) -> None:
        """`options` are those of pytest."""
        self._options = options
        self._mutants = mutants
        self._jobs = jobs
        self._end_s = end_s
        self._grace_s = grace_s
        self._is_quick = is_quick
        self.is_killed = FORK.Array("b", len(mutants))
        self.passed_counts = FORK.Array("i", len(mutants))  # of the tests that reach each mutant
        self.late_count = FORK.Value("i")  # of the modules for which no time was left
        self._has_processes = False  # whether tests may start them in this stage
        self._positions: dict[pytest.Item, int] = {}
        self._is_deferred: Sequence[int] = ()  # by position: whether a test is in the last stage

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        """Run the tests that stay in one process, and then the others and the simulators."""
        if session.testsfailed:
            raise session.Interrupted("the tests cannot be collected")
        at_import = forking.take_reached(len(self._mutants))
        modules = [list(items) for _, items in groupby(session.items, lambda item: item.path)]
        modules.sort(key=lambda items: self._rank(_path(items[0])))
        self._positions = {item: position for position, item in enumerate(session.items)}
        self._is_deferred = FORK.Array("b", [_is_simulation(item) for item in session.items])
        self._share(self._try_module, modules)
        folders: dict[Path, list[int]] = {}
        for number in self._alive(at_import):
            closest = partial(distance, source=Path(self._mutants[number].path))
            module = min((_path(items[0]) for items in modules), key=closest)
            folders.setdefault(module.parent, []).append(number)
        self._share(lambda folder: self._try_import(folder, folders[folder]), list(folders))
        if not self._is_quick:
            self._has_processes = True
            self._share(self._try_module, modules)
        return True

    def _rank(self, module: Path) -> tuple[int, int]:
        """Order modules by their distance from the closest mutant, and then by their size."""
        sources = {mutant.path for mutant in self._mutants}
        steps = min(distance(module, Path(source)) for source in sources)
        return steps, module.stat().st_size

    def _share(self, work: Callable, tasks: Sequence) -> None:
        """Let `jobs` forks take the tasks in order."""
        taken = FORK.Value("i")

        def take_tasks() -> None:
            while not all(self.is_killed):
                with taken.get_lock():
                    position, taken.value = taken.value, taken.value + 1
                if position >= len(tasks):
                    return
                work(tasks[position])

        workers = [FORK.Process(target=take_tasks) for _ in range(self._jobs)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
        if any(worker.exitcode for worker in workers):
            raise RuntimeError("a worker has failed")

    def _try_module(self, items: list[pytest.Item]) -> None:
        is_deferred = self._is_deferred
        positions = self._positions
        items = [one for one in items if is_deferred[positions[one]] == self._has_processes]
        if not items or self._is_late():
            return
        if self._has_processes:
            self._try_together(items)
        else:
            self._try_tests(sorted(self._survey(items), key=lambda test: test.duration_s))

    def _try_together(self, items: list[pytest.Item]) -> None:
        """Run expensive tests once, with all living mutants on. Survey only one that fails."""
        count = len(self._mutants)
        while items and (on := self._alive(range(count))):
            timeouts_s = dict.fromkeys(items, _TIMEOUT_S)
            passed, _ = forking.run(timeouts_s, count, on, has_processes=True)
            for test in passed:
                self._count_as_passed(test.reached)
            self._try_tests(self._survey(items[len(passed) : len(passed) + 1]))
            items = items[len(passed) + 1 :]

    def _try_tests(self, tests: list[Test]) -> None:
        while tests := [test for test in tests if self._alive(test.reached)]:
            on = self._alive(frozenset().union(*(test.reached for test in tests)))
            passed_count = self._run(tests, on)
            for test in tests[: passed_count + 1]:
                self._count_as_passed(test.reached)
            if passed_count < len(tests):
                self._blame(tests[passed_count], self._alive(tests[passed_count].reached))
            tests = tests[passed_count + 1 :]

    def _survey(self, items: list[pytest.Item]) -> list[Test]:
        """Return the tests that pass without mutants, and defer those that start a process."""
        tests = []
        count = len(self._mutants)
        while items:
            timeouts_s = dict.fromkeys(items, _TIMEOUT_S)
            passed, stop = forking.run(timeouts_s, count, (), has_processes=self._has_processes)
            if stop is Stop.PROCESS:
                self._is_deferred[self._positions[items[len(passed)]]] = True
            elif stop is Stop.FAILURE:
                print(f"left out, as it fails without mutants: {items[len(passed)].nodeid}")
            tests += passed
            items = items[len(passed) + 1 :]
        return tests

    def _run(self, tests: list[Test], on: list[int], patience: int = 1) -> int:
        """Return the number of tests that pass before the first failure."""
        timeouts_s = {
            one.item: patience * (self._grace_s + _SLOWDOWN_MAX * one.duration_s) for one in tests
        }
        if self._has_processes:  # the first test waits for the members that the module shares
            timeouts_s[tests[0].item] += 10 * self._grace_s
        count = len(self._mutants)
        return len(forking.run(timeouts_s, count, on, has_processes=self._has_processes)[0])

    def _blame(self, test: Test, suspects: list[int]) -> None:
        """Kill each of the suspects that makes a test fail on its own."""
        for first in range(_GROUP_COUNT):
            group = self._alive(suspects[first::_GROUP_COUNT])
            if not group or self._run([test], group):
                continue
            if not self._run([test], []):
                return
            if len(group) > 1:
                self._blame(test, group)
            elif not self._run([test], group, patience=2):  # rule out a flaky or slow run
                self._kill(group[0], test.item.nodeid)

    def _try_import(self, folder: Path, numbers: list[int]) -> None:
        """Run a folder's tests in a new pytest, because a fork has already imported these lines."""
        if not numbers or self._is_late():
            return
        if self._passes(folder, numbers):
            self._count_as_passed(numbers)
        elif len(numbers) > 1:
            self._try_import(folder, numbers[::2])
            self._try_import(folder, numbers[1::2])
        elif self._passes(folder, []):
            self._kill(numbers[0], str(folder))

    def _is_late(self) -> bool:
        """Return whether the time is over, and if so, count the task that is left out."""
        is_late = time.monotonic() > self._end_s
        with self.late_count.get_lock():
            self.late_count.value += is_late
        return is_late

    def _passes(self, folder: Path, on: list[int]) -> bool:
        items = [item for item in self._positions if _path(item).parent == folder]
        command = [sys.executable, "-m", "pytest", "-x", *self._options]
        command += sorted(set(map(_path, items)))
        deferred = (item for item in items if self._is_deferred[self._positions[item]])
        command += [f"--deselect={item.nodeid}" for item in deferred]
        with forking.switches(len(self._mutants), on) as variables:
            process = subprocess.Popen(
                command, env=os.environ | variables, stdout=subprocess.DEVNULL
            )
            with suppress(subprocess.TimeoutExpired):
                return process.wait(_TIMEOUT_S) == 0
            forking.kill_with_descendants(process.pid)
            return process.wait() == 0

    def _alive(self, numbers: Sequence[int] | frozenset[int]) -> list[int]:
        return sorted(number for number in numbers if not self.is_killed[number])

    def _count_as_passed(self, numbers: Sequence[int] | frozenset[int]) -> None:
        with self.passed_counts.get_lock():
            for number in numbers:
                self.passed_counts[number] += 1

    def _kill(self, number: int, test: str) -> None:
        self.is_killed[number] = True
        print(f"{self._mutants[number]}\n    killed by {test.partition('[')[0]}")


def _path(item: pytest.Item) -> Path:
    return item.path.relative_to(item.config.rootpath)


def _is_simulation(item: pytest.Item) -> bool:
    return _path(item).is_relative_to("tests/simulation")
