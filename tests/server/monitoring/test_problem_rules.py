"""The states that are problems only when they last, which real members would take hours to show."""

import asyncio
import time
from unittest.mock import Mock

import pytest

from etcdpy.base.problems import Name, Problem
from etcdpy.cli.etcdctl.commands.healing.status import render
from etcdpy.consensus.messages import Role
from etcdpy.server.audit.failures import Failure
from etcdpy.server.engine.disk_space import Room
from etcdpy.server.monitoring import condition_log, problem_rules, process_stats
from etcdpy.server.settings.config import Config
from etcdpy.tree.stored_membership import Member
from tests.harness.virtual_time import run_virtual
from tests.server.monitoring.report.samples import merge, sample

SOUND = {
    "member_id": 1,
    "certificates": None,
    "raft.role": Role.LEADER,
    "raft.last_index": 5001,
    "raft.progress": {2: Mock(match=1)},
    "transport.is_active": lambda _: True,
    "transport.peers": [Mock(member_id=2, incoming=Mock(flags=[("backup-url", True)]))],
    "transport.identity.flags": [("backup-url", True)],
    "clocks.differences_ns": {2: 10**9},
    "shipper.has_other_key": False,
    "shipper.status": lambda: Mock(is_shipping=True, lag_s=60),
    "shipper.failing_s": 0,
    "shipper.counters.wipe": None,
    "shipper.counters.verified_ms": time.time() * 1000,
    "quota": Mock(keys_max=0, bytes_max=0),
    "keys_size.in_use": 80,
    "keys_quota_bytes": 100,
    "disk_space": Mock(room=Room.AMPLE, volumes={}, is_missing=False),
    "kv_machine.store.engine.files": [Mock(size_bytes=2 << 30, dead_bytes=1 << 30)],
    "unreadable": [],
    "scrub.completed_s": 0,
    "audit_log.file.failure": None,
    "audit_log.waiting_bytes": lambda: 0,
    "healer.advice": "",
    "applier.pending_count": 1000,
    "descriptor_count": 0,
    "condition.current.state": "serving",
}


@pytest.mark.parametrize(
    ("path", "value", "after_s", "expected"),
    [
        ("transport.is_active", lambda _: False, 60, "warning network"),
        ("raft.last_index", 5002, 300, "warning overload"),
        ("transport.identity.flags", [("backup-url", False)], 300, "critical backup"),
        ("clocks.differences_ns", {2: -(10**9) - 1}, 0, "warning clock"),
        ("shipper.has_other_key", True, 0, "warning backup"),
        ("shipper.status", lambda: Mock(is_shipping=True, lag_s=61), 0, "warning backup"),
        ("shipper.failing_s", 301, 0, "critical backup"),
        ("shipper.counters.verified_ms", 0, 7200, "critical backup"),
        ("keys_size.in_use", 81, 0, "warning quota"),
        ("disk_space", Mock(room=Room.LOW, is_missing=False), 0, "warning disk"),
        (
            "kv_machine.store.engine.files",
            [Mock(size_bytes=1 << 30, dead_bytes=1 << 30)],
            1800,
            "warning disk",
        ),
        ("unreadable", [1], 60, "critical damage"),
        ("scrub.completed_s", 1, 6 * 3600, "warning damage"),
        ("audit_log.file.failure", Failure("it fails", "mend it"), 0, "warning audit-log"),
        ("audit_log.waiting_bytes", lambda: 5 << 20, 60, "warning audit-log"),
        ("healer.advice", "salvage it", 0, "warning old-data"),
        ("applier.pending_count", 1001, 60, "warning overload"),
        ("descriptor_count", 81, 300, "warning overload"),
    ],
)
def test_a_state_counts_once_it_has_lasted_without_a_break(
    monkeypatch, path, value, after_s, expected
):
    monkeypatch.setattr(problem_rules, "list_members", lambda _: [Member(1, ()), Member(2, ())])
    monkeypatch.setattr(problem_rules, "cluster_size", lambda _: 2)
    monkeypatch.setattr(process_stats, "find_descriptor_count", lambda: sources.descriptor_count)
    monkeypatch.setattr(process_stats, "descriptors_max", lambda: 100)
    monkeypatch.setattr(problem_rules.memory_use, "measure", lambda: (0, 0))
    sources = Mock(**SOUND)
    rules = problem_rules.ProblemRules(Config(), sources)

    async def find(delay_s):
        await asyncio.sleep(delay_s)
        return {f"{one.severity} {one.name}" for one in rules.find()}

    async def main():
        for _ in range(2):
            assert await find(0) == await find(86400) == set()
            sources.configure_mock(**{path: value})
            if after_s:
                assert expected not in await find(0) | await find(after_s - 1)
            assert await find(2) == {expected}
            sources.configure_mock(**{path: SOUND[path]})

    run_virtual(main)


def test_systemd_and_the_log_show_a_problem_until_it_ends(monkeypatch, caplog):
    statuses = []
    log = condition_log.ConditionLog()
    monkeypatch.setattr(condition_log, "set_systemd_status", statuses.append)
    late = Problem(Name.CLOCK, "it is\nlate", "set it")
    for problems in ([], [late], [late], []):
        log.note_problems(problems)
    assert statuses == [r"serving, but it is\x0alate; set it", "serving"]
    assert sum("has a problem" in line for line in caplog.messages) == 1


def test_a_rolling_restart_that_changes_a_flag_can_wait_for_empty_advice():
    report = merge(sample()._replace(problems=[Problem(Name.ACCESS, "the flags differ")]))
    assert report["advice"] == []
    assert [*render(report)][-2:] == ["Other problems:", "- the flags differ."]
    split = merge(sample()._replace(problems=[Problem(Name.SPLIT, "two clusters")]))
    assert (split["advice"], split["other_problems"]) == (["two clusters."], [])
