"""The pytest option `--strict-skips`, with which a skip that CI does not expect fails the run."""

import pytest

from tests.harness import go
from tools.qualify.parts import SKIPS

EXPECTED = (
    *SKIPS,
    # `make qualify` provides these programs, and allows none of these skips.
    *(go.MISSING, "helm is not installed", "needs h2load", "npm install --global @grpc/grpc-js"),
    # These depend on the kernel, on the machine's other software, or on a race.
    "this system does not report time slices",
    "a seccomp filter is active",
    "needs IPv6",
    "needs a machine without cron and sendmail",
    "the replay was over before the member could be paused",
)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--strict-skips", action="store_true", help="fail for an unexpected skip")


@pytest.hookimpl(wrapper=True, tryfirst=True)  # so that its lines come last
def pytest_sessionfinish(session: pytest.Session):
    yield
    if not session.config.getoption("strict_skips") or hasattr(session.config, "workerinput"):
        return
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    for report in reporter.stats.get("skipped", ()):
        if not any(text in report.longrepr[2] for text in EXPECTED):
            reporter.write_line(f"UNEXPECTED SKIP {report.nodeid}: {report.longrepr[2]}")
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
