"""The pump returns its actions in the order in which they must be executed."""

import random
from itertools import pairwise

import pytest

from etcdpy.consensus.codec import encode_conf_change
from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.messages import (
    ConfChange,
    ConfChangeKind,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Message,
    MessageKind,
    Role,
    SnapshotMeta,
    SnapshotRequest,
    SoftState,
)
from etcdpy.consensus.pump import (
    Action,
    Apply,
    Install,
    Persist,
    Pump,
    ReleaseReads,
    SendAfterPersist,
    SendNow,
)
from etcdpy.consensus.state import RaftConfig
from tests.consensus.harness import Cluster, Member, with_log

BEGIN_ORDER = [SoftState, SendNow, SnapshotRequest, Persist, Apply, ReleaseReads]
INSTALL_ORDER = [SoftState, SendNow, SnapshotRequest, Apply, ReleaseReads, Install, Persist]
PERSISTED_ORDER = [SendAfterPersist, Apply, ReleaseReads]
DIRECT_ORDER = [SoftState, SendNow, SnapshotRequest, SendAfterPersist, Apply, ReleaseReads]


def in_order(actions: list[Action], order: list[type]) -> bool:
    positions = [order.index(type(action)) for action in actions]
    return all(before <= after for before, after in pairwise(positions))


@pytest.mark.parametrize("seed", range(20))
def test_actions_are_in_the_documented_order(seed: int) -> None:
    """Check every list of actions during random traffic among three members."""
    source = random.Random(seed)
    cluster = Cluster.of(3)
    for turn in range(150):
        member = cluster[source.randrange(1, 4)]
        cluster.collect()
        mine = [message for message in cluster.wire if message.to == member.state.id]
        cluster.wire = [message for message in cluster.wire if message.to != member.state.id]
        batch = Batch(
            messages=mine,
            tick_count=source.randrange(3),
            proposals=[b"x"] * source.randrange(3),
            reads=[turn] if source.random() < 0.2 else [],
        )
        actions = member.pump.begin(batch)
        has_to_persist = member.pump.is_persisting
        has_to_install = any(isinstance(action, Install) for action in actions)
        begin_order = INSTALL_ORDER if has_to_install else BEGIN_ORDER
        assert in_order(actions, begin_order if has_to_persist else DIRECT_ORDER)
        for action in actions:
            member.do(action)
        if has_to_persist:
            assert not any(isinstance(action, SendAfterPersist) for action in actions)
            assert any(isinstance(action, (Persist, Install)) for action in actions)
            must_apply = source.random() < 0.5
            actions = member.pump.persisted(must_apply=must_apply)
            assert in_order(actions, PERSISTED_ORDER if must_apply else [SendAfterPersist])
            for action in actions:
                member.do(action)


def test_no_batch_begins_while_a_write_is_pending() -> None:
    member = Member(RaftConfig(1), with_log([2], (1,)))
    member.pump.begin(Batch())
    with pytest.raises(AssertionError):
        member.pump.begin(Batch())


def test_persisted_is_allowed_only_after_a_persist_action() -> None:
    with pytest.raises(AssertionError):
        Member(RaftConfig(1), with_log([2])).pump.persisted()


def test_heartbeats_are_handled_before_ticks() -> None:
    """After a pause, the ticks must not overtake the messages that arrived meanwhile."""
    member = Member(RaftConfig(1), with_log([2]))
    member.state.jitter_ticks = 0
    member.run(Batch(tick_count=9))
    heartbeat = Message(MessageKind.HEARTBEAT, 1, 2, 2)
    member.run(Batch(messages=[heartbeat], tick_count=9))
    assert member.state.role is Role.FOLLOWER
    assert member.state.counters.elections_started == 0


def test_a_read_is_released_after_its_index_is_applied() -> None:
    member = Member(RaftConfig(1, apply_count_max=2), with_log([2] * 6, commit=7))
    heartbeat = Message(MessageKind.HEARTBEAT, 1, 2, 2)
    request = member.once(Batch(messages=[heartbeat], reads=[5]))
    context = next(a for a in request if isinstance(a, SendNow)).messages[0].context
    response = Message(MessageKind.READ_INDEX_RESPONSE, 1, 2, 2, index=6, context=context)
    # Two entries are applied at a time: 2 and 3 above, then 4 and 5, then 6 and 7.
    assert [type(action) for action in member.once(Batch(messages=[response]))] == [Apply]
    assert [type(action) for action in member.once()] == [Apply, ReleaseReads]
    assert member.released == [5]


def test_a_read_keeps_waiting_when_a_later_one_gets_its_index() -> None:
    member = Member(RaftConfig(1), with_log([2, 2, 2], commit=4))
    member.slow = {b"4": 9}
    member.once(Batch(messages=[Message(MessageKind.HEARTBEAT, 1, 2, 2)]))
    for token in (5, 6):
        request = member.once(Batch(reads=[token]))
        context = next(a for a in request if isinstance(a, SendNow)).messages[0].context
        response = Message(MessageKind.READ_INDEX_RESPONSE, 1, 2, 2, index=4, context=context)
        member.once(Batch(messages=[response]))
    assert member.released == []
    member.run()
    assert member.released == [5, 6]


def test_a_snapshot_is_installed_with_its_own_commit_before_the_entries_after_it() -> None:
    member = Member(RaftConfig(1), with_log([2]))
    meta = SnapshotMeta(5, 3, ConfState((1, 2, 3), ()))
    actions = member.pump.begin(
        Batch(
            messages=[
                Message(MessageKind.SNAPSHOT, 1, 2, 4, snapshot=meta),
                Message(
                    MessageKind.APPEND,
                    1,
                    2,
                    4,
                    index=5,
                    log_term=3,
                    entries=[Entry(4, 6, 0, b"x")],
                    commit=6,
                ),
            ]
        )
    )
    assert actions == [
        SoftState(2, Role.FOLLOWER),
        Install(HardState(4, 0, 5), meta),
        Persist(HardState(4, 0, 6), [Entry(4, 6, 0, b"x")]),
    ]


def test_has_work_says_whether_begin_would_do_anything() -> None:
    cluster = Cluster.of(3)
    cluster.elect(1)
    assert not any(member.pump.has_work for member in cluster.members.values())
    for member in cluster.members.values():
        assert member.pump.begin(Batch()) == []


def test_a_new_pump_on_the_durable_state_is_a_restart() -> None:
    member = Member(RaftConfig(1), with_log([2, 2], (1,)))
    member.run()
    member.propose(b"x")
    before = member.applied[:]
    member.restart()
    member.run()
    assert member.applied[: len(before)] == before
    assert isinstance(member.pump, Pump)


def test_an_unfinished_entry_is_retried_in_the_next_batch_and_not_before() -> None:
    member = Member(RaftConfig(1), with_log([2], (1,)))
    member.run()
    member.slow = {b"b": 3}
    done = member.once(Batch(proposals=[b"a", b"b", b"c"]))
    assert len([action for action in done if isinstance(action, Apply)]) == 1
    assert member.pump.is_entry_in_progress
    assert member.pump.has_work
    done = member.once(Batch(proposals=[b"d"]))
    applied = [action for action in done if isinstance(action, Apply)]
    assert [[entry.data for entry in action.entries] for action in applied] == [[b"b", b"c"]]
    member.run()
    assert [entry.data for entry in member.applied][-4:] == [b"a", b"b", b"c", b"d"]
    assert not member.pump.is_entry_in_progress


def test_a_read_waits_for_an_unfinished_entry_only_if_it_must_see_it() -> None:
    member = Member(RaftConfig(1), with_log([2, 2, 2], commit=4))
    member.slow = {b"4": 4}
    heartbeat = Message(MessageKind.HEARTBEAT, 1, 2, 2)
    request = member.once(Batch(messages=[heartbeat], reads=[5]))
    context = next(a for a in request if isinstance(a, SendNow)).messages[0].context
    early = Message(MessageKind.READ_INDEX_RESPONSE, 1, 2, 2, index=3, context=context)
    request = member.once(Batch(messages=[early], reads=[6]))
    assert member.released == [5]
    context = next(a for a in request if isinstance(a, SendNow)).messages[0].context
    late = Message(MessageKind.READ_INDEX_RESPONSE, 1, 2, 2, index=4, context=context)
    member.once(Batch(messages=[late]))
    assert (member.released, member.state.log.applied) == ([5], 3)
    member.once()
    assert (member.released, member.state.log.applied) == ([5, 6], 4)


def test_a_member_that_became_the_sole_voter_reads_after_entries_that_others_may_have_applied() -> (
    None
):
    cluster = Cluster.of(2)
    cluster.elect(1)
    member = cluster[1]
    member.run(Batch(changes=[ConfChange(ConfChangeKind.REMOVE, 2)]))
    member.run(Batch(proposals=[b"shared"]))
    member.slow = {b"shared": 3, b"own": 3}
    cluster.deliver()  # to member 2, which may apply them without reporting it
    member.once(Batch(messages=cluster[2].take_sent()))
    while not member.pump.is_entry_in_progress:
        member.once()
    member.once(Batch(reads=[5]))
    assert (member.state.voters, member.released) == ((1,), [])
    member.run()
    assert member.released == [5]
    member.once(Batch(proposals=[b"own"]))
    member.once(Batch(reads=[6]))
    assert member.pump.is_entry_in_progress
    assert member.released == [5, 6]


def test_a_lone_member_has_no_work_left_after_applying_a_proposal() -> None:
    cluster = Cluster.of(1)
    cluster.settle()
    pump = cluster[1].pump
    (persist,) = pump.begin(Batch(proposals=[b"a"]))
    assert isinstance(persist, Persist)
    cluster[1].storage.mark_persisted(persist.hard_state, persist.entries)
    (apply,) = pump.persisted()
    assert isinstance(apply, Apply)
    pump.applied(apply.entries[-1].index)
    assert not pump.has_work


def test_a_snapshot_supersedes_a_change_that_waits_behind_an_unfinished_entry() -> None:
    change = encode_conf_change(ConfChange(ConfChangeKind.ADD_LEARNER, 4))
    storage = with_log([2], commit=3)
    storage.log.append(Entry(2, 3, EntryKind.CONF_CHANGE, change))
    member = Member(RaftConfig(1), storage)
    member.slow = {b"2": 9}
    member.once()
    meta = SnapshotMeta(5, 3, ConfState((1, 2, 3), ()))  # the learner has left again
    member.step(Message(MessageKind.SNAPSHOT, 1, 2, 4, snapshot=meta))
    entries = [Entry(4, 6, 0, b"x")]
    member.step(Message(MessageKind.APPEND, 1, 2, 4, 5, 3, entries=entries, commit=6))
    assert (member.state.log.applied, member.state.conf) == (6, meta.conf)


def test_a_leader_that_becomes_the_sole_voter_during_a_write_commits_it_only_afterwards() -> None:
    """The removal is applied while the disk is busy, and makes the leader count again."""
    cluster = Cluster.of(2)
    cluster.elect(1)
    leader = cluster[1]
    leader.run(Batch(changes=[ConfChange(ConfChangeKind.REMOVE, 2)]))
    responses = cluster[2].step(*leader.take_sent())
    leader.do_all(leader.pump.begin(Batch(messages=responses)))
    leader.do_all(leader.pump.begin(Batch()))  # this stores the commit index of the removal
    leader.do_all(leader.pump.persisted(must_apply=False))
    log = leader.state.log
    removal_index = log.last_index

    leader.do_all(leader.pump.begin(Batch(proposals=[b"a"])))
    assert leader.state.voters == (1,)
    assert log.commit == removal_index

    leader.do_all(leader.pump.persisted())
    assert log.commit == removal_index + 1
