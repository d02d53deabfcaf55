"""The pytest options `--tier` and `--measure`. Without a tier, pytest runs every test."""

import os
from collections import defaultdict

import pytest

from tests.tiers import costs
from tests.tiers.measuring import Meter, Recorder
from tests.tiers.selection import Tier, choose, without_case

_OUTSIDE = ("soak", "acceptance")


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


@pytest.hookimpl(tryfirst=True)  # before -k and -m, which must not change the samples
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if (tier := config.getoption("tier")) is None:
        return
    tests, measured = defaultdict(list), costs.read()
    for item in items:
        if not any(map(item.get_closest_marker, _OUTSIDE)):
            # Our cases are sampled apart from the real etcd's, so that they cannot be crowded out.
            tests[without_case(item.nodeid), bool(item.get_closest_marker("live"))].append(item)
    chosen = set()
    for (test, _), cases in tests.items():
        chosen.update(choose(test, cases, tier, measured))
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = [item for item in items if item in chosen]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if terminalreporter.config.getoption("tier") is Tier.QUICK:
        terminalreporter.write_line("Only the quick tier ran. TIER=all adds the expensive tests.")
