"""How a member's condition is worded, and how it shows in probes and in the log."""

import asyncio
import logging
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpy.base.condition import SERVING, Condition, Reason, State
from etcdpy.base.errors import EtcdError
from etcdpy.cluster.peers.protocol import Cause
from etcdpy.server.monitoring import condition_log, reasons
from etcdpy.server.monitoring.health import Health
from etcdpy.tree.stored_membership import Member


def health_in(state, leader_id=1, alarms=()):
    sources = Mock(condition=Condition(), member_id=1, linearizer=AsyncMock())
    sources.condition.report("part", Reason(state, "cause", "remedy"))
    sources.raft.leader_id, sources.quota.exceeded = leader_id, bool(alarms)
    sources.kv_machine.store.alarms.find = list
    sources.probes.healthy_count = sources.probes.unhealthy_count = 0
    sources.tree.stats.gets_success = 0
    if not leader_id:
        sources.linearizer.read.side_effect = EtcdError(300, b"no leader")
    return Health(sources)


@pytest.mark.parametrize(
    ("state", "leader_id", "alarms", "problem", "local_problem"),
    [
        (State.FULL, 1, [], "", ""),
        (State.STUCK, 1, [], "APPLY STUCK: cause; remedy", "APPLY STUCK: cause; remedy"),
        (State.STUCK, 1, [1], "ALARM NOSPACE: cause; remedy", "ALARM NOSPACE: cause; remedy"),
        (State.SUSPENDED, 1, [], "SUSPENDED: cause; remedy", ""),
        (State.CUT_OFF, 0, [], "RAFT NO LEADER: cause; remedy", ""),
        (State.BACKUP_FAILING, 0, [], "RAFT NO LEADER", ""),
        (State.STANDBY, 0, [], "RAFT NO LEADER", ""),
    ],
)
def test_health_appends_a_condition_that_can_be_the_cause(
    state, leader_id, alarms, problem, local_problem
):
    health = health_in(state, leader_id, alarms)
    assert asyncio.run(health.find_problem()) == problem
    assert asyncio.run(health.find_problem(is_local=True)) == local_problem
    assert health.condition_text == ("" if state is State.STANDBY else "cause; remedy")


@pytest.mark.parametrize(
    ("state", "leader_id", "problem"),
    [
        (State.FULL, 1, ""),
        (State.WAITING, 1, "cause; remedy"),
        (State.CUT_OFF, 0, "no leader: cause; remedy"),
    ],
)
def test_a_condition_explains_readiness_and_never_fails_liveness(state, leader_id, problem):
    health = health_in(state, leader_id)
    assert asyncio.run(health.check("readyz", "linearizable_read")) == problem
    assert asyncio.run(health.check("livez", "serializable_read")) == ""


def test_the_log_reports_each_trouble_and_its_end_but_no_routine(monkeypatch, caplog):
    statuses = []
    log = condition_log.ConditionLog()
    monkeypatch.setattr(condition_log, "set_systemd_status", statuses.append)
    caplog.set_level(logging.INFO, condition_log.log.name)
    for reason, levels in 2 * [
        (SERVING, []),
        (Reason(State.WAITING, "cause", "remedy"), []),
        (Reason(State.STANDBY, "cause", "remedy"), []),
        (Reason(State.FULL, "cause", "remedy"), ["WARNING"]),
        (Reason(State.STARTING, "cause"), []),
        (SERVING, ["INFO"]),
        (Reason(State.SUSPENDED, "cause"), ["ERROR"]),
    ]:
        caplog.clear()
        log.note(reason)
        assert [record.levelname for record in caplog.records] == levels, reason
        assert statuses.pop() == (reason.text or "serving")


def test_each_reason_names_its_cause_and_its_runbook():
    full = reasons.explain_full_disks([Member(1, (), "m"), Member(255, ())])
    for reason, cause, runbook in [
        (full, "full on ff, m", "free-space"),
        (reasons.blame_certificate(full, ""), "full on ff, m", "free-space"),
        (reasons.blame_certificate(full, "expired"), "ff, m (expired)", "certificates"),
        (reasons.explain_rejection(1, Cause.STORE_ID), "store ID", "replace-a-member"),
        (reasons.explain_rejection(1, Cause.CLUSTER_ID), "cluster ID", "replace-a-member"),
        (reasons.explain_no_quorum(""), "all voters are connected", "recover-quorum"),
        (reasons.explain_no_quorum("m"), "no connection to m", "recover-quorum"),
        (reasons.explain_cut_off("m"), "the leader m", "network"),
    ]:
        assert cause in reason.cause
        assert reason.remedy.endswith(f"docs/runbooks/{runbook}.md")
