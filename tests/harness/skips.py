"""The pytest option `--strict-skips`, with which a skip that is not expected fails the run."""

import pytest

from tests.harness import go

#: Parts of the skip messages that any machine may have.
_ALWAYS = (
    # Limits of the real etcd, or of one of its releases.
    "etcd's proxy does not respond to progress requests",
    "etcd's snapshots have no v2 data",
    "this rule is our own",
    "etcd waits for each lookup in turn",
    "etcd 3.4.23 has no --bump-revision",
    "has different permission checks",
    "no /config/local/log in this etcd",
    "this etcd cannot update a directory",
    "this etcd's sockets have names like host:port",
    # Below the stated limit of 128 kbit/s.
    "lose its term on full links of 16 kbit/s",
    # CI runs these tests in pure Python.
    "the modules are compiled",
    "only pure Python gives the advice",
    "needs git, make and a checkout",
    # These depend on the kernel, on the machine's other software, or on a race.
    "this system does not report time slices",
    "a seccomp filter is active",
    "needs IPv6",
    "needs a machine without cron and sendmail",
    "the replay was over before the member could be paused",
)
_WITHOUT_RELEASE_TOOLS = (
    go.MISSING,
    "helm is not installed",
    "needs h2load",
    "npm install --global @grpc/grpc-js",
)
#: By the programs that the machine has.
_EXPECTED = {
    "release": _ALWAYS,
    "ci": (*_ALWAYS, *_WITHOUT_RELEASE_TOOLS),
    # CI runs the tests that the markers `live` and `needs` skip in another step.
    "no-etcd": (*_ALWAYS, *_WITHOUT_RELEASE_TOOLS, "is not on the PATH: `make reference`"),
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--strict-skips", choices=list(_EXPECTED), help="fail for a skip that is not expected"
    )


@pytest.hookimpl(wrapper=True, tryfirst=True)  # so that its lines come last
def pytest_sessionfinish(session: pytest.Session):
    yield
    setup = session.config.getoption("strict_skips")
    if not setup or hasattr(session.config, "workerinput"):
        return
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    for report in reporter.stats.get("skipped", ()):
        if not any(text in report.longrepr[2] for text in _EXPECTED[setup]):
            reporter.write_line(f"UNEXPECTED SKIP {report.nodeid}: {report.longrepr[2]}")
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
