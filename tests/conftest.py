"""Fixtures and hooks for all suites: leak checks, markers and the final report.

To add text to the report, a test calls `record_property("tally", text)`.
"""

import gc
import logging
import os
import signal
from collections import defaultdict
from collections.abc import Generator, Iterator
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from unittest import mock

import psutil
import pytest
from hypothesis import HealthCheck, settings

from etcdpy.base.balances import UNBALANCED
from etcdpy.base.logs import LogHandler
from etcdpy.base.system.garbage_collector import gc_paused
from etcdpy.base.system.process import is_compiled

TESTS = Path(__file__).parent
# Failed asserts in helper modules should show their values, as those in tests do.
HELPERS = (path.parent for path in TESTS.glob("*/__init__.py"))
pytest.register_assert_rewrite(*(f"tests.{helpers.name}" for helpers in HELPERS))

# Imported only now, so that their asserts are rewritten.
from tests.harness import cheap_hashes, commands, requirements  # noqa: E402
from tests.harness.deadlines import scaled  # noqa: E402
from tests.harness.originals import preferring  # noqa: E402
from tests.harness.templates import is_template  # noqa: E402
from tests.harness.timers import steady_by_default  # noqa: E402
from tests.server.console.browser import is_shared_browser  # noqa: E402

pytest_plugins = ("tests.harness.skips", "tests.harness.stalls")

# Hypothesis's defaults fail a test on a busy machine, and draw new examples in each run.
_UNTIMED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow], print_blob=True)
settings.register_profile("seeded", _UNTIMED, derandomize=True, database=None)
settings.register_profile("soak", _UNTIMED, derandomize=False, max_examples=2_000)
settings.load_profile("seeded")

#: The suites whose clusters run as a user's would.
USUAL_TIMERS = ("acceptance", "benchmarks", "examples")

#: How long a process may take to exit after its test module has finished.
END_DEADLINE_S = scaled(5)

#: Modules and tests that run on etcdpy and on the real etcd. The `etcd` case only confirms that
#: the expectations are right, or repeats the `etcdpy` case, so it runs in `make soak`.
REFERENCE_IN_SOAK = {
    "client/test_views.py",
    "integration/start/test_graceful_stop.py",
    "integration/start/test_lifecycle.py",
    "conformance/test_etcdctl.py",
    "conformance/test_golden.py",
    "conformance/test_python_etcd.py",
    "conformance/test_v3_discovery.py::test_a_registry_with_mutual_tls_and_authentication",
    "conformance/test_v3_discovery.py::test_endpoints_that_are_closed_or_silent_are_skipped",
    "conformance/v3/test_etcdctl_users.py",
    "conformance/v3/test_gateway_strict.py",
    "conformance/v3/test_newer_releases.py",
    "conformance/v3/test_quota.py",
    "conformance/v3/test_setups.py",
    "conformance/v3/test_space.py",
    "http/tls/test_kinds.py::test_a_member_accepts_the_clients_that_go_accepts",
}


def pytest_configure(config: pytest.Config) -> None:
    # Hypothesis looks for the owner of its own generator with `gc.get_referrers`, which cannot see
    # the objects that `freeze_surviving_objects` has frozen.
    config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random` was passed")
    # A failed `check_balance` raises in the members that tests start, as it does in this process.
    filters = [os.environ.get("PYTHONWARNINGS"), f"error:{UNBALANCED}"]
    os.environ["PYTHONWARNINGS"] = ",".join(filter(None, filters))
    # Under nohup, the programs that tests start would inherit the ignored signal, but no handler.
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)


@pytest.fixture(scope="session", autouse=True)
def command_templates() -> Iterator[None]:
    with commands.serving():
        yield


@pytest.fixture(scope="module", autouse=True)
def freeze_surviving_objects() -> Iterator[None]:
    """Freeze the objects that outlive a module, so that caches do not slow down `gc.collect`."""
    # A command that runs in this process must not keep the collector for later modules.
    with mock.patch("etcdpy.base.system.garbage_collector._Collector.is_claimed", False):
        yield
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="module", autouse=True)
def reset_logging() -> Iterator[None]:
    """Undo the setup of a command that ran in this process, or later modules capture its lines."""
    yield
    root = logging.getLogger()
    for handler in [one for one in root.handlers if isinstance(one, LogHandler)]:
        root.removeHandler(handler)
    root.setLevel(logging.WARNING)
    logging.getLogger("etcdpy").setLevel(logging.NOTSET)


@pytest.fixture(scope="module", autouse=True)
def check_for_leaked_processes() -> Iterator[None]:
    """Fail if a module leaves a child process running, and kill it to protect later modules."""
    before = set(_children())
    yield
    left = [child for child in _children() if child not in before]
    for child in list(left):
        with suppress(psutil.Error):
            left += child.children(recursive=True)
    _, alive = psutil.wait_procs(left, timeout=END_DEADLINE_S)
    names = [_describe(child) for child in alive]
    for child in alive:
        child.kill()
    psutil.wait_procs(alive, timeout=END_DEADLINE_S)
    assert not names, f"left running: {names}"


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Collect with the garbage collector paused, and hide the collected tests from it."""
    with gc_paused(is_forced=True):
        _split_assert_rewriting(session)
        return (yield)


def _split_assert_rewriting(session: pytest.Session) -> None:
    """Make each worker import the test modules starting at a different position.

    Rewriting asserts is the slowest part of collection, and its result is cached on disk. On a
    first run, each worker therefore rewrites only a part of the modules.
    """
    worker = getattr(session.config, "workerinput", None)
    if worker:
        number = int(worker["workerid"].removeprefix("gw"))
        count = worker["workercount"]
        paths = sorted(_find_test_modules(session.config))
        first = len(paths) * number // count
        for path in paths[first:] + paths[:first]:
            with suppress(Exception, pytest.skip.Exception):  # collection reports the error
                import_module(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))


def _find_test_modules(config: pytest.Config) -> Iterator[Path]:
    """Yield the modules that pytest will collect in the folders on its command line."""
    given = {Path(argument).resolve() for argument in config.args}
    is_ignored = partial(config.hook.pytest_ignore_collect, config=config)
    for path in TESTS.rglob("test_*.py"):
        folders = [folder for folder in path.parents if folder.is_relative_to(TESTS)]
        is_left_out = any(is_ignored(collection_path=one) for one in (path, *folders))
        if given.intersection(folders) and not is_left_out:
            yield path


def pytest_itemcollected(item: pytest.Item) -> None:
    """Add the markers that follow from a case's parameters and its other markers."""
    requirements.mark_if_live(item)
    test, _, case = item.nodeid.removeprefix("tests/").removesuffix("]").partition("[")
    if "etcd" in case.split("-") and {test, test.partition("::")[0]} & REFERENCE_IN_SOAK:
        item.add_marker(pytest.mark.soak)
    if _is_campaign(item) or item.get_closest_marker("heavy"):
        item.add_marker(pytest.mark.slow)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """In a compiled build, skip the tests that need interpreted modules."""
    if is_compiled():
        compiled = pytest.mark.skip(reason="the modules are compiled")
        for item in items:
            # The simulator and its mutants replace functions and methods.
            if item.get_closest_marker("interpreted") or _suite(item.nodeid) == "simulation":
                item.add_marker(compiled)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test whose real programs are missing, and choose the cost of password hashes."""
    requirements.skip_if_unmet(item)
    needs_real_cost = any(map(item.get_closest_marker, ("real_hashes", "acceptance")))
    cheap_hashes.install(is_cheap=not needs_real_cost)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Choose the release of etcd and the timers of clusters, for a test and its fixtures."""
    is_steady = not _is_campaign(item) and _suite(item.nodeid) not in USUAL_TIMERS
    with (
        preferring("3.4" if item.get_closest_marker("etcd_3_4") else ""),
        steady_by_default(is_steady),
    ):
        return (yield)


@pytest.fixture
def restored_logging() -> Iterator[None]:
    """Restore the logging configuration after a test that changes it."""
    root = logging.getLogger()
    ours = logging.getLogger("etcdpy")
    before = (list(root.handlers), root.level, ours.level)
    yield
    for handler in root.handlers:
        if handler not in before[0]:
            handler.close()
    root.handlers, root.level = before[0], before[1]
    ours.setLevel(before[2])


def _is_campaign(item: pytest.Item) -> bool:
    return any(map(item.get_closest_marker, ("soak", "acceptance")))


def _children() -> list[psutil.Process]:
    children = psutil.Process().children()
    return [child for child in children if not (is_template(child.pid) or is_shared_browser(child))]


def _describe(process: psutil.Process) -> str:
    try:
        return f"{process.pid}: {' '.join(process.cmdline())}"
    except psutil.Error:
        return str(process.pid)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the tests' tallies, and each suite's duration."""
    for report in terminalreporter.getreports("passed"):
        for name, text in report.user_properties:
            if name == "tally":
                terminalreporter.section(report.nodeid)
                terminalreporter.write_line(str(text))
    seconds: defaultdict[str, float] = defaultdict(float)
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                seconds[_suite(report.nodeid)] += report.duration
    workers = getattr(terminalreporter.config.option, "numprocesses", None) or 1
    terminalreporter.section(f"seconds per suite with {workers} workers")
    for suite, work in sorted(seconds.items()):
        terminalreporter.write_line(f"{suite:12} {work / workers:7.1f}")


def _suite(nodeid: str) -> str:
    parts = Path(nodeid.partition("::")[0]).parts
    return parts[1] if len(parts) > 2 else "top"
