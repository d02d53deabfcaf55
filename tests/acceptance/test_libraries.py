"""Each client library, at its defaults, does at least as well on etcdpy as on the real etcd.

A scenario passes if it has no fault on etcdpy. A fault is accepted only if `LIMITS` lists it and
the real etcd shows it too. To test an older etcdpy, from 0.4.0 on, set `ETCDPY_RELEASE` to its
commit.
"""

import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack

import pytest

from tests.acceptance.libraries.catalog import LIBRARIES, Library
from tests.acceptance.libraries.client import PATIENCE_S
from tests.acceptance.libraries.scenarios import SCENARIOS, Scenario, Trial
from tests.acceptance.libraries.servers import Servers
from tests.harness.process import ROOT, Kind
from tests.harness.releases import unpack_release

pytestmark = [pytest.mark.acceptance, pytest.mark.live, pytest.mark.timeout(900)]

#: The faults of the libraries themselves, by library and scenario. Without this list, a broken
#: driver would fail in the same way on both servers, and pass.
LIMITS = {
    # These do not resume a watch when their member stops.
    ("python-etcd3", "graceful_stop"): {"watch fails: ConnectionFailedError"},
    ("aetcd", "graceful_stop"): {"watch fails: ConnectionFailedError"},
    ("etcd-client-py", "graceful_stop"): {"watch fails: GRPCStatusError"},
    ("etcd3gw", "graceful_stop"): {"watch hangs"},
    ("async-etcd3gw", "graceful_stop"): {"watch fails: ConnectionFailedError"},
    ("etcd3-py", "graceful_stop"): {"watch fails: ErrStopped"},
    # These do not log in again.
    ("python-etcd3", "expired_token"): {"put fails: UNAUTHENTICATED"},
    ("aetcd", "expired_token"): {"put fails: UnauthenticatedError"},
    ("etcd-client-py", "expired_token"): {"put fails: GRPCStatusError"},
    ("etcd3-py", "expired_token"): {"put fails: ErrInvalidAuthToken"},
}
#: How long to wait for an event from a watch that is known to hang.
KNOWN_SILENCE_S = 2.0


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mapping[Kind, Servers]]:
    release = os.environ.get("ETCDPY_RELEASE")
    sources = unpack_release(release) if release else ROOT
    with ExitStack() as stack:
        yield {
            kind: stack.enter_context(Servers(kind, tmp_path_factory.mktemp(kind), sources))
            for kind in Kind
        }


def without_errors(faults: set[str]) -> set[str]:
    """Drop the names of the errors. At a stop, etcd's depends on which of its parts ends first."""
    return {fault.partition(":")[0] for fault in faults}


@pytest.mark.parametrize(
    ("library", "scenario"),
    [
        pytest.param(library, scenario, id=f"{library.name}-{scenario.name}")
        for library in LIBRARIES
        for scenario in SCENARIOS
        if not scenario.needs & library.lacks
    ],
)
def test_a_library_has_no_fault_that_it_does_not_have_on_etcd(
    library: Library,
    scenario: Scenario,
    servers: Mapping[Kind, Servers],
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    command = library.command(tmp_path_factory.getbasetemp())
    limits = LIMITS.get((library.name, scenario.name), set())
    silence_s = KNOWN_SILENCE_S if "watch hangs" in limits else PATIENCE_S

    def faults_on(kind: Kind) -> set[str]:
        servers[kind].cluster.restart()  # in case an earlier test failed while a member was down
        with Trial(servers[kind], command, library, silence_s) as trial, trial.recording():
            scenario.run(trial)
        return trial.faults

    if ours := faults_on(Kind.ETCDPY):
        theirs = faults_on(Kind.ETCD)
        both = f"etcdpy: {sorted(ours)}, etcd: {sorted(theirs)}"
        assert without_errors(ours) <= without_errors(theirs), both
        assert ours <= limits, both
