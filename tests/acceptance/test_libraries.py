"""Each client, at its defaults, does at least as well as on etcd and on the previous release.

A scenario passes if it has no fault on etcdpy. A fault is accepted only if `LIMITS` lists it, and
both the real etcd and the previous release show it too. To test an older etcdpy, from 0.4.0 on, set
`ETCDPY_RELEASE` to its commit.

The scenarios take ten client libraries through a burst, large values, a large deletion, a resumed
watch, a long list, a graceful stop, a killed leader, an expired token and TLS. Those that take
several endpoints also meet a member that is starting, joining or suspended. etcd has no joining or
suspended members, so its member is stopped instead.
"""

import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from itertools import product
from pathlib import Path

import pytest

from tests.acceptance.libraries.catalog import LIBRARIES, Library
from tests.acceptance.libraries.client import PATIENCE_S
from tests.acceptance.libraries.http_clients import HTTP_CLIENTS
from tests.acceptance.libraries.scenarios import SCENARIOS, Scenario, Trial
from tests.acceptance.libraries.servers import Servers
from tests.harness.links import Links
from tests.harness.process import ROOT, Kind
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.unready import Unready

pytestmark = [pytest.mark.acceptance, pytest.mark.live]

#: The faults of the libraries themselves, by library and scenario. Without this list, a broken
#: driver would fail in the same way on both servers, and pass.
LIMITS = {
    # These do not resume a watch when their member stops.
    ("python-etcd3", "graceful_stop"): {"watch fails: ConnectionFailedError"},
    ("aetcd", "graceful_stop"): {"watch fails: ConnectionFailedError"},
    ("etcd-client-py", "graceful_stop"): {"watch fails: GRPCStatusError"},
    ("etcd3gw", "graceful_stop"): {"watch hangs"},
    ("async-etcd3gw", "graceful_stop"): {"watch fails: ConnectionFailedError"},
    ("etcd3-py", "graceful_stop"): {"watch fails: ConnectionError"},
    # These wait for a starting member: python-etcd for a minute, and the others without end.
    ("python-etcd", "starting_member"): {"put hangs"},
    ("node-etcd", "starting_member"): {"put hangs"},
    ("node-etcd3", "starting_member"): {"put hangs"},
    ("etcd-client-py", "starting_member"): {"put hangs"},
    # It does not repeat a call that it has sent to a closed port.
    ("etcd-client-py", "joining_member"): {"put fails: GRPCStatusError"},
    ("etcd-client-py", "suspended_member"): {"put fails: GRPCStatusError"},
    # These do not log in again.
    ("python-etcd3", "expired_token"): {"put fails: UNAUTHENTICATED"},
    ("aetcd", "expired_token"): {"put fails: UnauthenticatedError"},
    ("etcd-client-py", "expired_token"): {"put fails: GRPCStatusError"},
    ("etcd3-py", "expired_token"): {"put fails: ErrInvalidAuthToken"},
}
#: How long to wait for a command that is known to hang. A put outwaits the request timeout.
KNOWN_SILENCES_S = {"watch hangs": 2.0, "put hangs": 10.0}
#: How many runs etcd and the previous release get to show a listed fault. It can depend on a race:
#: the watch of etcd3-py fails at a stop only if it finds the port closed when it reconnects.
REFERENCE_RUNS_MAX = 5


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mapping[Kind, Servers]]:
    release = os.environ.get("ETCDPY_RELEASE")
    sources = unpack_release(release) if release else ROOT
    with ExitStack() as stack:
        yield {
            kind: stack.enter_context(Servers(kind, tmp_path_factory.mktemp(kind), sources))
            for kind in Kind
        }


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    directory = tmp_path_factory.mktemp("previous")
    with Servers(Kind.ETCDPY, directory, unpack_release(PREVIOUS)) as servers:
        yield servers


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
def test_a_library_has_no_fault_that_it_does_not_have_on_etcd_or_on_the_previous_release(
    library: Library,
    scenario: Scenario,
    servers: Mapping[Kind, Servers],
    previous: Servers,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    command = library.command(tmp_path_factory.getbasetemp())
    limits = LIMITS.get((library.name, scenario.name), set())
    silence_s = min((KNOWN_SILENCES_S.get(one, PATIENCE_S) for one in limits), default=PATIENCE_S)

    def faults_on(side: Servers) -> set[str]:
        side.cluster.restart()  # in case an earlier test failed while a member was down
        with Trial(side, command, library, silence_s) as trial, trial.recording():
            scenario.run(trial)
        return trial.faults

    def never_shown_on(side: Servers, faults: set[str]) -> set[str]:
        missing = without_errors(faults)
        for _ in range(REFERENCE_RUNS_MAX):
            missing -= without_errors(faults_on(side))
            if not missing:
                break
        return missing

    if ours := faults_on(servers[Kind.ETCDPY]):
        assert ours <= limits
        assert not never_shown_on(servers[Kind.ETCD], ours)
        assert not never_shown_on(previous, ours)


@pytest.mark.parametrize(
    ("name", "state"),
    [
        # A renamed curl looks like a library, and `--retry` alone repeats no closed connection.
        *product(
            sorted(HTTP_CLIENTS.keys() - {"curl-named"}), [Unready.JOINING, Unready.SUSPENDED]
        ),
        *product(["nginx", "curl-named"], [Unready.FULL]),  # the others retry only a 503
    ],
    ids=str,
)
def test_an_http_client_writes_although_its_first_member_cannot_serve(
    name: str, state: Unready, servers: Mapping[Kind, Servers], tmp_path: Path
) -> None:
    """No fault is accepted here, so neither etcd nor the previous release can do better."""
    members = servers[Kind.ETCDPY].with_unready(state)
    path = f"/v2/keys/{name}"
    assert HTTP_CLIENTS[name](members, path, tmp_path)
    assert members[1].request("GET", f"{path}?quorum=true").status == 200


def test_the_watcher_of_etcd3_py_resumes_behind_a_balancer_after_a_graceful_stop(
    servers: Mapping[Kind, Servers], tmp_path_factory: pytest.TempPathFactory
) -> None:
    """On etcd, it dies of the error line that ends the watch."""
    library = next(one for one in LIBRARIES if one.name == "etcd3-py")
    command = library.command(tmp_path_factory.getbasetemp())
    ours = servers[Kind.ETCDPY]
    ours.cluster.restart()
    first, second = ours.cluster.followers()
    with Links() as balancer, Trial(ours, command, library, PATIENCE_S) as trial:
        trial.connect(urls=[f"http://127.0.0.1:{balancer.listen('etcd', first.client_port)}"])
        watch = trial.watch()
        balancer.listen("etcd", second.client_port)  # new connections go there from now on
        first.stop()
        trial.put(trial.prefix + "later", "x")
        trial.expect_events(watch, {trial.prefix + "later": "x"})
    assert not trial.faults
