"""Who waits for a turn: in the report, in `etcdctl top` and in the metrics."""

import asyncio
import json
from pathlib import Path

from etcdpy.cli.etcdctl.commands.top.view import render_screen, render_text
from etcdpy.http.usage.clients import USER, Client
from etcdpy.server.access.viewer import Credentials, V3Access, Viewer
from etcdpy.server.monitoring.queues import QUEUES
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.sample import Queued, decode_sample, encode_sample
from etcdpy.server.monitoring.report.sampler import WAIT_MIN_S
from etcdpy.server.v3.watch.lanes import Lane
from tests.harness.local_member import run, running
from tests.server.monitoring.report.samples import merge, sample
from tests.style.files import ROOT

FIRST = sample()._replace(queued=[Queued("events", "user", b"ann", "v3", 3, 0.25)])
SECOND = sample()._replace(queued=[Queued("events", "user", b"bob\x1b", "v3", 900, 1.5)])


def test_the_longest_wait_comes_first_with_its_member_and_queue() -> None:
    report = merge(FIRST, decode_sample(encode_sample(SECOND)), "unreachable")
    lines = [" ".join(line.text.split()) for line in render_text(report, "requests")]
    at = lines.index("WAITING CLIENT KIND MEMBER QUEUE ITEMS LONGEST MS")
    assert lines[at + 1 : at + 4] == [
        r"bob\x1b v3 user m2 events 900 1500",
        "ann v3 user m1 events 3 250",
        "",
    ]
    assert any("1500" in line.text for line in render_screen(report, "requests", 40, 20))


def test_other_users_are_hidden_before_the_rows_are_cut() -> None:
    ann = Viewer(V3Access(has_auth=True, user=b"ann", sees_all=False))
    report = merge(FIRST, SECOND, viewer=ann, rows_max=1)
    assert ([row["name"] for row in report["waiting"]], report["is_complete"]) == (["ann"], False)


def test_a_member_reports_its_queues(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            lane = Lane(Client(USER, b"ann", "v3"), None)
            (queues,) = member.monitor.sources.v3_queues
            queues.dispatcher.queue.add(lambda: None, [lane, lane])
            lines = member.monitor.render_metrics().decode().splitlines()
            assert 'etcdpy_waiting_items{queue="events"} 2' in lines
            assert 'etcdpy_waiting_clients{queue="events"} 1' in lines
            assert sum(line.startswith("etcdpy_waiting_") for line in lines) == 3 * len(QUEUES)
            await asyncio.sleep(2 * WAIT_MIN_S)
            (row,) = json.loads(await member.reporter.render(Credentials(), Query()))["waiting"]
            assert (row["name"], row["queue"], row["count"]) == ("ann", "events", 2)
            assert row["longest_ms"] >= 1000 * WAIT_MIN_S

    run(test)


def test_the_manual_explains_every_queue() -> None:
    page = (ROOT / "docs/guides/top.md").read_text()
    assert [name for name in QUEUES if f"\n| `{name}` |" not in page] == []
