"""Every surface gives the same cause and remedy for each condition of a member."""

import json
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.base.condition import SOUND, Reason, State
from etcdpy.base.error_texts import RAFT_INTERNAL, TIMED_OUT
from etcdpy.base.errors import EtcdError
from etcdpy.cluster.apply.linearizer import Linearizer
from etcdpy.server.monitoring.report.sample import DIVERGED
from etcdpy.server.monitoring.report.sampler import take_sample
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT
from tests.server.monitoring.report.samples import merge
from tests.server.monitoring.served import Served

pytestmark = pytest.mark.slow

#: In these states, only its peers can send a member's part of the report to a client.
CLOSED = (State.SUSPENDED, State.REPAIRING, State.WAITING, State.STARTING)
CONSOLE = ROOT / "etcdpy/server/console/static/pages/overview/health.js"


@pytest.fixture
def served(tmp_path: Path) -> Iterator[Served]:
    with Served(tmp_path / "data") as served:
        yield served


def fail_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    def time_out(*_: object) -> None:
        raise EtcdError(RAFT_INTERNAL, TIMED_OUT)

    monkeypatch.setattr(Linearizer, "read", time_out)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("state", [state for state in State if state not in SOUND])
def test_all_surfaces_agree(
    state: State, served: Served, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    member = served.member
    reason = Reason(state, "the cause", "the remedy")
    if state is State.DIVERGED:  # older releases know its text
        reason = Reason(state, *DIVERGED.reason.split("; "))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0etcdpy-test-{served.port}")
        systemd.settimeout(DEADLINE_S)
        monkeypatch.setenv("NOTIFY_SOCKET", f"@etcdpy-test-{served.port}")
        served.call(lambda: member.condition.report("test", reason))
        assert systemd.recv(1024).decode() == f"STATUS={reason.text}"
    # The wait for admission logs its own progress.
    assert reason.text in caplog.text or state is State.WAITING
    assert served.get("/livez") == (200, "ok\n", reason.text)

    report = merge(served.call(lambda: take_sample(member.monitor.sources, member.usage, 0)))
    (row,) = report["members"]
    assert (row["condition"], row["is_healthy"]) == (state, state is State.BACKUP_FAILING)
    assert reason.cause in row["detail"]
    assert reason.remedy in json.dumps([row["detail"], report["advice"]])
    assert f'"{row["state"] if state in CLOSED else state}"' in CONSOLE.read_text()

    if state not in CLOSED:
        assert reason.text in served.etcdctl("cluster", "status")
        assert reason.text in served.etcdctl("endpoint", "health")
        top = served.etcdctl("top", "--count=1")
        assert state in top
        assert reason.text in top or state is State.DIVERGED

    fail_reads(monkeypatch)
    for path in ("/readyz", "/health"):
        status, body, _ = served.get(path)
        # A failing backup is never why a check fails.
        assert (status, reason.text in body) == (503, state is not State.BACKUP_FAILING)
