"""The links and stops of `make compare` delay real clients as a case says, and lose no data."""

import time
from collections.abc import Iterator
from dataclasses import replace

import pytest

from benchmarks.compare import clients
from benchmarks.compare.cases import Case, Setup
from benchmarks.compare.deployments import Deployment
from tests.harness import go
from tests.harness.process import ROOT
from tests.harness.secure import Files

pytestmark = [pytest.mark.soak, pytest.mark.skipif(not go.has_client(), reason=go.MISSING)]

LIMIT_S = 120
#: 1 MB in all.
PUTS = Case(
    Setup(is_secure=False, is_limited=False),
    "put",
    250_000,
    "gRPC",
    is_leader=True,
    clients=4,
    identities=1,
    link="near",
    round_trip_ms=0,
    pace="steady",
    beside="",
    crowd=0,
    loss_percent=0,
    bytes_per_s=0,
    queue_ms=0,
    stop_s=0,
    deadline_s=LIMIT_S,
)


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    clients.build()
    deployment = Deployment(ROOT, Files.make(tmp_path_factory.mktemp("compare")))
    yield deployment
    deployment.close()


def seconds_of(deployment: Deployment, case: Case) -> float:
    run = deployment.run(case, LIMIT_S)
    assert (run.errors, run.is_stopped) == (0, False), run.first_error
    return run.seconds


def test_the_clients_of_a_congested_link_share_its_rate(deployment: Deployment) -> None:
    case = replace(PUTS, link="congested", bytes_per_s=1_250_000, queue_ms=200)
    assert seconds_of(deployment, case) >= 0.8


def test_each_lost_packet_costs_a_round_trip(deployment: Deployment) -> None:
    case = replace(PUTS, link="lossy", round_trip_ms=80, loss_percent=5)
    assert seconds_of(deployment, case) >= 0.08 * 8  # of each client's 173 packets


def test_a_stop_is_not_counted_in_the_time(deployment: Deployment) -> None:
    seconds_of(deployment, PUTS)  # starts the servers
    began_s = time.monotonic()
    seconds = seconds_of(deployment, replace(PUTS, stop_s=1, calls=2))
    assert 0 < seconds <= time.monotonic() - began_s - 1


@pytest.mark.parametrize("beside", ["crowd upload", "crowd download"])
def test_near_clients_run_beside_a_crowd(deployment: Deployment, beside: str) -> None:
    seconds_of(
        deployment, replace(PUTS, beside=beside, crowd=3, bytes_per_s=2_500_000, queue_ms=200)
    )
