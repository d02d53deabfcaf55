"""The parts of the qualification, and the skips that they may have."""

import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from etcdpy import __version__
from tools.pythons import PYTHONS

#: CI covers the oldest Python.
NEWEST = PYTHONS[-1]
#: Only a part that hangs should reach this: the longest takes about an hour on two slow cores.
HANG_LIMIT_MINUTES = 240
#: How long a campaign starts new rounds.
CAMPAIGN_S = 240
#: What every patch release runs: the parts that guard data and upgrades, and the one that builds.
PATCH_PARTS = (
    *("simulator", "mutants", "archives", "installation", "alerts", "compatible"),
    *("cluster-faults", "storage-faults", "certificates"),
    *("disaster", "backup-faults", "client-faults", "kill-9"),
    *("compare", "release", "fuzzer"),
)

#: The skip messages that every part may have, and why. Any other skip fails its part.
SKIPS = {
    "etcd's proxy does not respond to progress requests": "a limit of the real etcd",
    "etcd's snapshots have no v2 data": "a limit of the real etcd",
    "this rule is our own": "the real etcd lacks it",
    "etcd waits for each lookup in turn": "a limit of the real etcd",
    "etcd 3.4.23 has no --bump-revision": "the case runs with etcd 3.5",
    "has different permission checks": "the case describes another release of the real etcd",
    "no /config/local/log in this etcd": "etcd 3.5 removed the route",
    "this etcd cannot update a directory": "etcd 3.5 lost this v2 behaviour",
    "this etcd's sockets have names like host:port": "a limit of the real etcd",
    "lose its term on full links of 16 kbit/s": "network.md states the limit of 128 kbit/s",
}
COMPILED_SKIPS = {
    **SKIPS,
    "the modules are compiled": "these tests patch code, so they run in CI",
    "only pure Python gives the advice": "it runs in CI",
    "needs git, make and a checkout": "the build is a copy, so these run in CI",
}
#: Arguments that make pytest write its report. The default format rejects `record_property`.
_REPORT = "-o junit_family=xunit1 --junitxml=$QUALIFY_REPORT"


@dataclass(frozen=True, slots=True)
class Part:
    """A shell command that must succeed.

    It runs in the project's root. `$QUALIFY_PYTHON` is the Python of the development environment,
    and `$QUALIFY_SEED` is the first of the seeds that were drawn for this run.
    """

    name: str
    command: str
    #: If set, the command writes no JUnit report to `$QUALIFY_REPORT`. Its output must match this
    #: pattern instead, whose group is the number of cases that ran.
    count_pattern: str = ""
    #: Fragments of the allowed skip messages, each with its justification.
    skips: Mapping[str, str] = field(default_factory=SKIPS.copy)
    #: For a part that runs pytest on some paths, the arguments that select them.
    selection: tuple[str, ...] = ()


def _suite(name: str, python: str, options: str = "") -> Part:
    command = f'make test PYTHON=python{python} {options} ARGS="{_REPORT}"'
    return Part(name, command, skips=COMPILED_SKIPS if "COMPILED" in options else SKIPS)


def _soak(name: str, *selection: str, jobs: int = 0, variables: str = "") -> Part:
    arguments = shlex.join(["-m", "soak", "-n", str(jobs), "--dist=worksteal", *selection])
    pytest = f'"$QUALIFY_PYTHON" -m pytest {_REPORT} {arguments}'
    command = f"ETCDPY_SOAK_S={CAMPAIGN_S} {variables} {pytest}"
    return Part(name, command, selection=selection)


def _acceptance(name: str, *selection: str) -> Part:
    command = f'"$QUALIFY_PYTHON" -m pytest {_REPORT} -m acceptance {shlex.join(selection)}'
    return Part(f"acceptance-{name}", command, selection=selection)


def _simulate(name: str, arguments: str, counted: str) -> Part:
    command = f'"$QUALIFY_PYTHON" -m {arguments}'
    return Part(name, command, count_pattern=rf"^(\d+) {counted}, 0 ")


_KUBERNETES_TESTS = tuple(
    f"tests/acceptance/test_{name}.py"
    for name in ("deploy", "kubeadm", "kubernetes", "lost_disks", "undo")
)
_RELEASE_TESTS = ("tests/deploy/test_release.py", "tests/deploy/test_package.py")
_WITHOUT_RELEASE = tuple(f"--ignore={path}" for path in _RELEASE_TESTS)
_ONE_CASE = "PYTEST_ADDOPTS='-p tests.one_case'"
_PATRONI_TESTS = ("tests/acceptance/test_patroni.py", "tests/acceptance/test_v2_migration.py")
_LIBRARY_TESTS = ("tests/acceptance/test_libraries.py",)
_PUBLISHED_TESTS = ("tests/acceptance/test_published.py", "tests/acceptance/test_salt.py")
#: Without the first directory on the PATH, `build/reference`, the tests find Debian 12's etcd.
_WITH_ETCD_3_4 = Part(
    "etcd-3.4",
    f'PATH=${{PATH#*:}} make test TIER=all REFERENCE=none ARGS="{_REPORT}'
    " -m '(live or needs) and not etcd_3_4'\"",
    skips={
        **SKIPS,
        "the real etcd is older than": "the case needs etcd 3.5",
        "etcd 3.5 is not on PATH": "the case needs etcd 3.5",
        "the real etcdutl is not on the PATH": "etcd 3.4 has none",
    },
)
_TEST_FILES = _soak("release", *_RELEASE_TESTS, variables="ETCDPY_DIST=dist")
_BUILD_FILES = f"make release VERSION={__version__} FORMATS='tar deb rpm'"
#: The files that this part builds and tests stay in dist/, and are the ones to publish.
_RELEASE = replace(_TEST_FILES, command=f"{_BUILD_FILES} && {_TEST_FILES.command}")
_NAMED_STAGES = (
    (
        _simulate("simulator", "tests.simulation --first $QUALIFY_SEED --seeds 100", "seeds"),
        _simulate("mutants", "tests.simulation.mutants", "mutants"),
    ),
    (
        _soak("archives", "tests/integration/upgrade/test_archives.py"),
        _soak(
            "installation",
            "tests/packaging/test_wheel.py",
            jobs=2,
        ),
        _soak(
            "alerts",
            "tests/server/monitoring/test_prometheus.py",
            "tests/server/monitoring/test_problem_alert.py",
        ),
    ),
    (Part("compatible", "make compatible", count_pattern=r"^The tests of \w+: (\d+) passed"),),
    # CI has run all tiers in pure Python, and the quick one compiled, on the oldest Python.
    (_suite("pure-newest", NEWEST),),
    (_suite("compiled-newest", NEWEST, "COMPILED=1 TIER=all"),),
    (_WITH_ETCD_3_4,),
    (
        _soak("cluster-faults", "tests/integration/faults/test_faults.py", jobs=2),
        _soak("storage-faults", "tests/integration/storage/test_faults.py"),
        _soak(
            "certificates",
            "tests/http/tls/test_fuzz.py",
            # The other parts use Debian's Go, which matches Debian's copy of etcd's client.
            variables='ETCDPY_SOAK_S=20 PATH="$PWD/build/qualify/programs/go/bin:$PATH"',
        ),
    ),
    (
        _soak(
            "disaster",
            "tests/integration/disaster/test_restores.py",
            variables="ETCDPY_SOAK_S=120",  # one round, because S3 outages add minutes to each
        ),
        _soak("backup-faults", "tests/integration/disaster/test_target_faults.py"),
        _soak("client-faults", "tests/integration/faults/test_python_clients.py"),
        _soak(
            "kill-9",
            "tests/integration/faults/test_durability.py",
            variables="ETCDPY_SOAK_ROUNDS=60",
        ),
    ),
    # In one stage, these starve each other until handshakes and installations time out.
    (
        _acceptance("kubernetes", *_KUBERNETES_TESTS),
        _acceptance("patroni", *_PATRONI_TESTS),
        _soak("deployments", "tests/deploy", *_WITHOUT_RELEASE, jobs=2),
    ),
    (
        _acceptance("published", *_PUBLISHED_TESTS),
        _acceptance("libraries", *_LIBRARY_TESTS),
        _acceptance(
            "clients",
            "tests/acceptance",
            *(
                f"--ignore={path}"
                for path in (
                    *_KUBERNETES_TESTS,
                    *_PATRONI_TESTS,
                    *_PUBLISHED_TESTS,
                    *_LIBRARY_TESTS,
                )
            ),
        ),
    ),
    (
        _soak("console", "tests/server/console", jobs=2, variables=_ONE_CASE),
        _soak("manual", "tests/style", jobs=2),
        _simulate("undo", "tests.integration.undo --first $QUALIFY_SEED --time 240", "seeds"),
    ),
    (
        _simulate(
            "whole-members",
            "tests.simulation.whole --first $QUALIFY_SEED --enumerate --time 660",
            r"seeds, \d+ cases, \d+ runs of failovers",
        ),
        _simulate(
            "lasting",
            "tests.simulation.whole --first $QUALIFY_SEED --lasting --seeds 12",
            r"seeds, \d+ cases, \d+ runs of failovers",
        ),
    ),
    # Alone, because it compares times. Repeating a long last case takes up to four minutes.
    (Part("compare", "make compare ARGS=--minutes=8", count_pattern=r"^(\d+) cases, 0 failed"),),
)
_SERVER_TESTS = ("tests/server", "tests/store", "tests/integration")
_TOOL_TESTS = ("tests/cli", "tests/client")


def _sample(name: str, *paths: str, without: tuple[str, ...] = (), jobs: int = 2) -> Part:
    """Run one case of each soak test in `paths` that no other part runs. All would take hours."""
    named = [word for stage in _NAMED_STAGES for part in stage for word in part.selection]
    ignored = [f"--ignore={path}" for path in (*named, *without) if path.startswith(paths)]
    variables = f"ETCDPY_SOAK_EXAMPLES=1 {_ONE_CASE}"
    return _soak(f"soak-{name}", *paths, *ignored, jobs=jobs, variables=variables)


#: The parts of one stage run at the same time. Quick stages come first, to report failures early.
STAGES: tuple[tuple[Part, ...], ...] = (
    *_NAMED_STAGES,
    (
        _sample("server", *_SERVER_TESTS, jobs=3),  # the longest
        _sample("tools", *_TOOL_TESTS),
        # Everything else, so that a new folder is never left out.
        _sample("other", "tests", without=(*_SERVER_TESTS, *_TOOL_TESTS)),
    ),
    # Last, so that the files are built once. The fuzzer takes the core that the build leaves idle.
    (
        _RELEASE,
        _simulate("fuzzer", "tests.fuzz --seed $QUALIFY_SEED --time 1200", "inputs"),
    ),
)
