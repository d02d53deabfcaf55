"""A real member exports every metric, and each changes with what it measures.

Source: spec/v2/observability.md sections 2, 4, 5 and 6.
"""

import json
import logging
from pathlib import Path

import pytest

from etcdpy.base import logs
from etcdpy.server.monitoring.metrics.member import METRICS
from tests.harness.local_member import put, run, running, until
from tests.server.monitoring.scraping import scrape

FAMILIES = {metric.name: metric for metric in METRICS}
#: Families that a new single member lacks: they describe peers, or events that have not occurred.
INITIALLY_ABSENT = {
    *(name for name in FAMILIES if name.startswith(("etcd_network_", "etcdpy_peer_"))),
    *(name for name in FAMILIES if name.startswith(("etcd_http_", "etcdpy_backup_"))),
    *(name for name in FAMILIES if name.startswith("etcdpy_audit_")),
    "etcd_debugging_server_alarms",
    "etcd_server_client_requests_total",
    "etcd_server_request_duration_seconds",
    "etcd_server_healthcheck",
    "etcd_server_healthchecks_total",
    "etcdpy_certificate_expiry_timestamp_seconds",  # exported only with TLS
    "etcdpy_clock_difference_seconds",
    "etcdpy_disk_free_bytes",  # exported after the first disk check
    "etcdpy_disk_reserve_bytes",
    "etcdpy_raft_follower_lag_entries",
    "etcdpy_log_lines_total",
}


def types_of(text: bytes) -> dict[str, str]:
    """Return the type of each metric family in a /metrics response."""
    lines = [line.split() for line in text.decode().splitlines()]
    return {fields[2]: fields[3] for fields in lines if fields[:2] == ["#", "TYPE"]}


def test_a_single_member_exports_every_metric_that_needs_no_peer(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d", metrics="extensive") as member:
            await member.v2.propose(put(member, "a"))
            types = types_of(member.monitor.render_metrics())
            wanted = {
                name: str(f.kind) for name, f in FAMILIES.items() if name not in INITIALLY_ABSENT
            }
            assert {name: types.get(name) for name in wanted} == wanted

    run(test)


def test_the_basic_level_omits_extensive_metrics(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            shown = types_of(member.monitor.render_metrics())
            assert not any(FAMILIES[name].is_extensive for name in shown)

    run(test)


def test_writes_move_the_indexes(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            before = scrape(member)
            for _ in range(10):
                await member.v2.propose(put(member, "a"))
            after = scrape(member)
            for name in (
                "etcd_server_proposals_committed_total",
                "etcd_server_proposals_applied_total",
                "etcdpy_raft_log_last_index",
                "etcdpy_store_index",
                "etcdpy_raft_batch_proposals_sum",
            ):
                assert after[name, ""] == before[name, ""] + 10, name
            term = after["etcdpy_raft_term", ""]
            assert after["etcdpy_raft_log_last_term", ""] == term
            writes = ("etcd_debugging_store_writes_total", "action=set")
            assert after[writes] == before[writes] + 10

    run(test)


def test_one_leader_change_is_counted(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            seen = scrape(member)
            assert seen["etcd_server_has_leader", ""] == 1
            assert seen["etcd_server_is_leader", ""] == 1
            assert seen["etcd_server_is_learner", ""] == 0
            assert seen["etcd_server_leader_changes_seen_total", ""] == 1
            assert seen["etcd_server_id", f"server_id={member.member_id:x}"] == 1
            assert seen["etcd_cluster_version", "cluster_version=3.7"] == 1

    run(test)


def test_watches_and_keys_that_expire_are_counted(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            await member.v2.propose(put(member, "a", ttl_ns=3_600_000_000_000))
            watcher = member.v2.watch(b"/1/a", is_recursive=False, is_stream=False, since=0)
            seen = scrape(member)
            assert seen["etcd_debugging_store_watchers", ""] == 1
            assert seen["etcdpy_watch_paths", ""] == 1
            assert seen["etcdpy_expiring_keys", ""] == 1
            member.v2.tree.unwatch(watcher)
            await member.v2.propose(put(member, "a", ttl_ns=1))
            await until(lambda: scrape(member)["etcd_debugging_store_expires_total", ""] == 1)
            assert scrape(member)["etcd_debugging_store_watchers", ""] == 0

    run(test)


def test_a_snapshot_is_timed(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d", snapshot_count=5) as member:
            name = "etcd_debugging_snap_save_total_duration_seconds_count"
            for _ in range(20):
                await member.v2.propose(put(member, "a"))
            await until(lambda: scrape(member)[name, ""] >= 1)
            seen = scrape(member)
            assert seen["etcdpy_raft_snapshot_index", ""] > 0

    run(test)


def test_debug_vars_show_the_raft_status(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            await member.v2.propose(put(member, "a"))
            values = member.monitor.variables()
            assert list(values) == sorted(values)
            me = f"{member.member_id:x}"
            assert values["raft.status"] == {
                "id": me,
                "term": 2,
                "vote": me,
                "commit": 6,
                "lead": me,
                "raftState": "StateLeader",
                "applied": 6,
                "progress": {me: {"match": 6, "next": 7, "state": "StateReplicate"}},
                "leadtransferee": "0",
            }
            assert json.dumps(values)

    run(test)


def test_the_log_level_can_be_set(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    ours = logging.getLogger("etcdpy")
    before = ours.level

    async def test() -> None:
        async with running(tmp_path / "d") as member:
            ours.setLevel(logging.INFO)
            assert member.monitor.set_log_level("w")
            assert ours.level == logging.WARNING
            assert not member.monitor.set_log_level("WARN")
            assert ours.level == logging.WARNING

    try:
        run(test)
    finally:
        ours.setLevel(before)
    record = next(r for r in caplog.records if "globalLogLevel" in r.message)
    assert (record.message, record.levelno) == ('globalLogLevel set to "WARNING"', logs.NOTICE)
