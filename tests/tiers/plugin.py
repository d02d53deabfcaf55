"""The pytest options `--tier`, `--focus` and `--measure`. Without a tier, every test runs."""

import os
import re
import subprocess
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

from tests.tiers import costs
from tests.tiers.measuring import Meter, Recorder
from tests.tiers.selection import Tier, choose, without_case

_OUTSIDE = ("soak", "acceptance")
_read_costs = cache(costs.read)
#: More edited test files than this are a mass edit, such as a renaming.
EDITED_MAX = 10
#: By test. A test in a module that was not imported counts as one case.
_left_out: dict[str, int] = {}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", type=Tier, choices=list(Tier), help="run only the tests of a tier")
    parser.addoption("--focus", action="store_true", help="run named and edited tests whole")
    parser.addoption("--measure", action="store_true", help="update tests/tiers/costs.txt")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("tier") in (Tier.QUICK, Tier.CI):
        os.environ.setdefault("ETCDPY_SEED", "0")  # a new seed could fail an innocent commit
    if config.getoption("measure"):
        config.pluginmanager.register(Meter())
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(Recorder())


@cache
def _list_edited(root: Path) -> list[str]:
    """Return the test files that differ from HEAD, or none outside a checkout."""
    command = "git --no-optional-locks status --porcelain -uall"
    done = subprocess.run(
        command, shell=True, cwd=root, capture_output=True, text=True, check=False
    )
    return re.findall(r"(?m) (tests/(?:\w+/)*test_\w+\.py)$", done.stdout)


def _is_in_focus(module: str, config: pytest.Config) -> bool:
    if not config.getoption("focus") or config.getoption("tier") is not Tier.QUICK:
        return False
    is_named = config.args_source is pytest.Config.ArgsSource.ARGS or config.getoption("keyword")
    edited = _list_edited(config.rootpath)
    return bool(is_named) or (module in edited and len(edited) <= EDITED_MAX)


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
    if is_needed or _is_in_focus(str(module), config):
        return None
    _left_out.update(dict.fromkeys(tests, 1))
    return True


@pytest.hookimpl(tryfirst=True)  # before -m, which must not change the tiers
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if (tier := config.getoption("tier")) is None:
        return
    tests = defaultdict(list)
    measured = _read_costs()
    for item in items:
        if not any(map(item.get_closest_marker, _OUTSIDE)):
            # Our cases are chosen apart from the real etcd's, so that they cannot be crowded out.
            tests[without_case(item.nodeid), bool(item.get_closest_marker("live"))].append(item)
    chosen = set()
    for (test, _), cases in tests.items():
        is_whole = _is_in_focus(test.partition("::")[0], config)
        chosen.update(own := cases if is_whole else choose(test, cases, tier, measured))
        _left_out[test] = _left_out.get(test, 0) + len(cases) - len(own)
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = [item for item in items if item in chosen]


def pytest_sessionfinish(session: pytest.Session) -> None:
    getattr(session.config, "workeroutput", {})["left_out"] = _left_out


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: object) -> None:
    _left_out.update(getattr(node, "workeroutput", {}).get("left_out", {}))


@pytest.hookimpl(wrapper=True, tryfirst=True)  # after the list of skips
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config):
    yield
    if config.getoption("tier") is Tier.QUICK and (count := sum(_left_out.values())):
        if len(_list_edited(config.rootpath)) > EDITED_MAX:
            terminalreporter.write_line(f"Over {EDITED_MAX} test files are edited: none ran whole.")
        terminalreporter.write_line(f"Left out at least {count} cases. TIER=all runs them too.")
