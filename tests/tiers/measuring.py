"""Measures the tests that run, and updates their lines in `costs.txt`."""

import os
import time
from collections import Counter, defaultdict
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.harness.templates import is_template
from tests.tiers import costs
from tests.tiers.selection import FREE_S, without_case

#: A test that mostly waits still occupies a worker, so it costs at least this share of its time.
WAITING_SHARE = 0.1
#: Listing the processes takes milliseconds, so a shorter step is taken to have started none.
_SHORT_S = 0.02
_process_time, _monotonic = time.process_time, time.monotonic  # tests replace these


class Meter:
    """Attaches the costs of each case, and of the shared fixtures it sets up, to its report."""

    def __init__(self) -> None:
        self._at_s = _monotonic()
        self._own_s = _process_time()
        self._children_s = 0.0
        self._case_s = 0.0
        self._fixtures_s: Counter[str] = Counter()

    def _take_s(self) -> float:
        """Return the cost of everything since the last call."""
        took_s = _monotonic() - self._at_s
        own_s = _process_time() - self._own_s
        children_s = self._children_s if took_s < _SHORT_S else _count_children_s()
        cost_s = max(own_s + children_s - self._children_s, took_s * WAITING_SHARE)
        self._at_s, self._own_s, self._children_s = _monotonic(), _process_time(), children_s
        return cost_s

    def pytest_runtest_logstart(self) -> None:
        self._take_s()
        self._case_s = 0.0
        self._fixtures_s = Counter()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef) -> Generator[None, None, object]:
        if fixturedef.scope == "function":
            return (yield)
        self._case_s += self._take_s()
        try:
            return (yield)
        finally:
            self._fixtures_s[fixturedef.argname] += self._take_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Function
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.when == "call":  # the teardown of a module is not the fault of its last test
            self._case_s += self._take_s()
            report.cost = [self._case_s, dict(self._fixtures_s), list(item.fixturenames)]
        return report


def _count_children_s() -> float:
    """Return the CPU time of all descendants. What a template takes to load is no test's cost."""
    ended = os.times()
    total_s = ended.children_user + ended.children_system
    for child in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            times = child.cpu_times()
            total_s += times.children_user + times.children_system
            total_s += 0 if is_template(child.pid) else times.user + times.system
    return total_s


class Recorder:
    """Collects the reports of all workers. The users of a fixture in a module share its cost."""

    def __init__(self) -> None:
        self._cases: defaultdict[str, list[tuple[float, list[str]]]] = defaultdict(list)
        self._fixtures_s: Counter[tuple[str, str]] = Counter()
        self._user_counts: Counter[tuple[str, str]] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        cases = self._cases[without_case(report.nodeid)]
        module = report.nodeid.partition("::")[0]
        if report.when == "call" and (not report.skipped or hasattr(report, "wasxfail")):
            case_s, fixtures_s, used = report.cost
            cases.append((case_s, used))
            self._fixtures_s.update({(module, name): one for name, one in fixtures_s.items()})
            self._user_counts.update((module, name) for name in used)

    def _mean_s(self, test: str) -> float | None:
        module = test.partition("::")[0]
        cases = self._cases[test]
        total_s = sum(case_s for case_s, _ in cases)
        for fixture in ((module, name) for _, used in cases for name in used):
            total_s += self._fixtures_s[fixture] / self._user_counts[fixture]
        return total_s / len(cases) if cases else None

    def pytest_sessionfinish(self) -> None:
        found = costs.read() | {test: self._mean_s(test) for test in self._cases}
        costs.write(
            {
                test: cost_s
                for test, cost_s in found.items()
                if (cost_s is None or cost_s >= FREE_S) and _exists(test)
            }
        )


def _exists(test: str) -> bool:
    path, name, *_ = test.split("::")
    return Path(path).exists() and name in Path(path).read_text()
