"""The requests of real programs: each case runs, a failure ends it, and the page shows losses."""

import contextlib
from pathlib import Path

import pytest

from benchmarks.applications import runner, scripts
from benchmarks.applications.cases import CASES, Case
from benchmarks.applications.load import GrpcClient, HttpClient, Requests
from benchmarks.contenders import Contender
from tests.harness.process import Kind, Member, ServerError


@pytest.mark.soak
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_each_case_succeeds_on_each_server(case: Case, tmp_path: Path) -> None:
    contenders = [Contender(kind, kind) for kind in Kind if kind.is_present()]
    samples = runner.measure_case(case, contenders, tmp_path, 2, 0.05)
    assert [one.server for one in samples] == [one.name for one in contenders] * 2


def test_a_response_that_is_no_success_ends_the_load(tmp_path: Path) -> None:
    """The member lacks the lease and the keys.  Only the first response has an error status."""
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start()
        for kind, script in (
            (HttpClient, scripts.json_put),
            (HttpClient, scripts.json_keepalive),
            (HttpClient, scripts.json_range),
            (GrpcClient, scripts.two_puts),
            (GrpcClient, scripts.list_small),
        ):
            with (
                contextlib.closing(kind(member.client_port, None, {})) as client,
                pytest.raises(ServerError, match="unexpected response"),
            ):
                Requests({client: script(0)}).run(0)
