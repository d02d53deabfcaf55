"""The pytest options `--tier` and `--measure`. Without a tier, pytest runs every test."""

import os
import re
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

from tests.tiers import costs
from tests.tiers.measuring import Meter, Recorder
from tests.tiers.selection import Tier, choose, without_case

_OUTSIDE = ("soak", "acceptance")
_read_costs = cache(costs.read)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", type=Tier, choices=list(Tier), help="run only the tests of a tier")
    parser.addoption("--measure", action="store_true", help="update tests/tiers/costs.txt")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("tier") in (Tier.QUICK, Tier.CI):
        os.environ.setdefault("ETCDPY_SEED", "0")  # a new seed could fail an innocent commit
    if config.getoption("measure"):
        config.pluginmanager.register(Meter())
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(Recorder())


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Spare the workers of `make test` the import of a module in which they would run nothing."""
    if config.getoption("tier") is not Tier.QUICK or not collection_path.match("test_*.py"):
        return None
    module = collection_path.relative_to(config.rootpath)
    if module.is_relative_to("tests/acceptance"):
        return True
    # A class has no cost of its own, so its module is imported.
    names = re.findall(r"^(?:\w+ )*((?:test_|Test)\w+)", collection_path.read_text(), re.MULTILINE)
    tests = [f"{module}::{name}" for name in names]
    is_needed = not tests or any(choose(one, [None], Tier.QUICK, _read_costs()) for one in tests)
    return None if is_needed else True


@pytest.hookimpl(tryfirst=True)  # before -k and -m, which must not change the samples
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if (tier := config.getoption("tier")) is None:
        return
    tests, measured = defaultdict(list), _read_costs()
    for item in items:
        if not any(map(item.get_closest_marker, _OUTSIDE)):
            # Our cases are sampled apart from the real etcd's, so that they cannot be crowded out.
            tests[without_case(item.nodeid), bool(item.get_closest_marker("live"))].append(item)
    chosen = set()
    for (test, _), cases in tests.items():
        is_named = test in map(without_case, config.args)
        chosen.update(cases if is_named else choose(test, cases, tier, measured))
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = [item for item in items if item in chosen]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if terminalreporter.config.getoption("tier") is Tier.QUICK:
        terminalreporter.write_line("Only the quick tier ran. TIER=all adds the expensive tests.")
