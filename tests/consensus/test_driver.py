"""The driver on a real event loop, with a storage whose writes the test can hold."""

import asyncio
import threading

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.consensus import inbox, pending_reads
from etcdpy.consensus.membership import QUEUED_CHANGES_MAX
from etcdpy.consensus.messages import (
    ConfChange,
    ConfChangeKind,
    ConfState,
    Entry,
    Message,
    MessageKind,
    Role,
    SnapshotMeta,
    SoftState,
)
from etcdpy.consensus.progress import ProgressState
from tests.consensus.driver_fixture import DriverFixture, run
from tests.consensus.harness import bootstrapped, with_log
from tests.harness.deadlines import DEADLINE_S

ELECTION_TICKS = 10  # the default


def test_fresh_single_member_leads_in_term_2_with_commit_2() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        status = fixture.driver.status
        assert (status.term, status.commit, status.applied) == (2, 2, 2)
        assert status.leader_id == 1
        assert status.role is Role.LEADER
        assert status.conf == ConfState((1,), ())
        assert status.counters.elections_started == 1
        assert fixture.soft_states[-1] == SoftState(1, Role.LEADER)
        await fixture.driver.stop()

    run(main)


def test_proposals_of_one_loop_iteration_form_one_frame_and_are_applied_in_order() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        frames = len(fixture.storage.frames)
        for number in range(100):
            fixture.driver.propose(b"%d" % number)
        await fixture.until_applied(100)
        assert fixture.collector.datas == [b"%d" % number for number in range(100)]
        assert len(fixture.storage.frames) == frames + 1
        await fixture.driver.stop()

    run(main)


def test_proposals_that_arrive_during_a_write_form_one_more_frame() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.propose_and_hold(b"a")
        frames = len(fixture.storage.frames)
        fixture.driver.propose(b"b")
        await asyncio.sleep(0)
        fixture.driver.propose(b"c")
        await asyncio.sleep(0)
        assert fixture.collector.datas == []
        fixture.storage.gate.set()
        await fixture.until_applied(3)
        written = [[entry.data for entry in frame[1]] for frame in fixture.storage.frames[frames:]]
        assert written == [[b"a"], [b"b", b"c"]]
        await fixture.driver.stop()
        await asyncio.get_running_loop().shutdown_default_executor()

    run(main)


def test_a_message_that_arrives_during_a_write_gets_its_response_afterwards() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2], (1, 2, 3)))
        fixture.driver.start()
        fixture.storage.gate.clear()
        fixture.driver.step(Message(MessageKind.VOTE, 1, 2, 3, index=2, log_term=2))
        loop = asyncio.get_running_loop()
        assert await loop.run_in_executor(None, fixture.storage.began.wait, DEADLINE_S)
        fixture.driver.step(Message(MessageKind.HEARTBEAT, 1, 2, 3))
        for _ in range(3):
            await asyncio.sleep(0)
        assert fixture.collector.messages == []
        fixture.storage.gate.set()
        await fixture.until(lambda: fixture.collector.of_kind(MessageKind.HEARTBEAT_RESPONSE))
        assert fixture.collector.of_kind(MessageKind.VOTE_RESPONSE)
        await fixture.driver.stop()
        await loop.shutdown_default_executor()

    run(main)


def test_nothing_is_applied_before_its_write_has_returned() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        fixture.storage.gate.clear()
        fixture.driver.propose(b"a")
        for _ in range(10):
            await asyncio.sleep(0)
        assert fixture.collector.datas == []
        fixture.storage.gate.set()
        await fixture.until(lambda: fixture.collector.datas == [b"a"])
        await fixture.driver.stop()

    run(main)


def test_durable_entries_are_applied_during_the_next_write() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.propose_and_hold(b"a")
        fixture.driver.propose(b"b")
        fixture.stall_disk()
        read = fixture.read()
        await fixture.hold_next_write()
        await fixture.until_applied(1)
        assert fixture.collector.datas == [b"a"]
        assert await read == fixture.driver.status.applied
        fixture.storage.gate.set()
        await fixture.until_applied(2)
        await fixture.driver.stop()
        await asyncio.get_running_loop().shutdown_default_executor()

    run(main)


def test_an_apply_failure_during_a_write_is_fatal() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.propose_and_hold(b"a")
        fixture.driver.propose(b"b")
        fixture.collector.error = ValueError("a bug")
        await fixture.hold_next_write()
        await fixture.until(lambda: fixture.fatal)
        fixture.collector.error = None
        fixture.storage.gate.set()
        await fixture.driver.stop()
        assert [str(error) for error in fixture.fatal] == ["ValueError: a bug"]
        assert fixture.collector.datas == []
        await asyncio.get_running_loop().shutdown_default_executor()

    run(main)


def test_a_failed_write_does_not_undo_entries_applied_meanwhile() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.propose_and_hold(b"a")
        fixture.driver.propose(b"b")
        await fixture.hold_next_write()
        await fixture.until_applied(1)
        fixture.storage.error = FatalError("disk full")
        fixture.storage.gate.set()
        await fixture.until(lambda: fixture.fatal)
        assert fixture.collector.datas == [b"a"]
        await fixture.driver.stop()
        await asyncio.get_running_loop().shutdown_default_executor()

    run(main)


def test_all_writes_run_in_one_thread_off_the_event_loop() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        for number in range(3):
            fixture.driver.propose(b"x")
            await fixture.until_applied(number + 1)
        assert len(fixture.storage.threads) == 1
        assert threading.get_ident() not in fixture.storage.threads
        await fixture.driver.stop()

    run(main)


def test_a_failed_write_is_fatal_and_sends_no_response() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        fixture.storage.error = FatalError("disk full")
        fixture.storage.gate.clear()
        fixture.driver.propose(b"a")
        await asyncio.sleep(0)
        fixture.stall_disk()
        read = fixture.read()
        fixture.storage.gate.set()
        await fixture.until(lambda: fixture.fatal)
        assert str(fixture.fatal[0]) == "disk full"
        with pytest.raises(EtcdError, match="server stopped"):
            await read
        with pytest.raises(EtcdError, match="server stopped"):
            fixture.driver.propose(b"b")
        fixture.driver.step(Message(MessageKind.HEARTBEAT, 1, 2, 9))
        fixture.driver.transfer_leadership(2)
        await asyncio.sleep(0)
        assert fixture.collector.datas == []
        assert len(fixture.fatal) == 1
        await fixture.driver.stop()

    run(main)


def test_an_unexpected_error_in_a_batch_is_fatal() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        fixture.collector.error = ValueError("a bug")
        fixture.driver.propose(b"a")
        await fixture.until(lambda: fixture.fatal)
        assert str(fixture.fatal[0]) == "ValueError: a bug"
        assert isinstance(fixture.fatal[0].__cause__, ValueError)
        await fixture.driver.stop()

    run(main)


def test_stop_applies_the_current_write_and_rejects_later_proposals() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.propose_and_hold(b"a")
        fixture.driver.propose(b"late")
        stopping = asyncio.create_task(fixture.driver.stop())
        await asyncio.sleep(0)
        fixture.storage.gate.set()
        await stopping
        assert fixture.collector.datas == [b"a"]
        with pytest.raises(EtcdError) as rejection:
            fixture.driver.propose(b"b")
        assert (rejection.value.code, rejection.value.cause) == (
            RAFT_INTERNAL,
            b"etcdserver: server stopped",
        )
        await fixture.driver.stop()
        await asyncio.get_running_loop().shutdown_default_executor()

    run(main)


def test_stop_before_start_is_harmless() -> None:
    async def main() -> None:
        fixture = DriverFixture(bootstrapped([1]))
        await fixture.driver.stop()
        with pytest.raises(EtcdError, match="too many"):
            fixture.read()

    run(main)


def test_too_many_proposals_are_rejected_by_count_and_by_bytes() -> None:
    async def main() -> None:
        fixture = await DriverFixture(
            bootstrapped([1]), queued_count_max=3, queued_bytes_max=10
        ).started()
        for _ in range(3):
            fixture.driver.propose(b"x")
        with pytest.raises(EtcdError, match="too many requests"):
            fixture.driver.propose(b"y")
        await fixture.until_applied(3)
        fixture.driver.propose(b"12345")
        with pytest.raises(EtcdError, match="too many requests"):
            fixture.driver.propose(b"678901")
        await fixture.until_applied(4)
        await fixture.driver.stop()

    run(main)


def test_internal_proposals_have_room_when_client_proposals_are_rejected() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1]), queued_count_max=32).started()
        for _ in range(30):
            fixture.driver.propose(b"x")
        with pytest.raises(EtcdError, match="too many requests"):
            fixture.driver.propose(b"x")
        for _ in range(2):
            fixture.driver.propose(b"y", is_internal=True)
        with pytest.raises(EtcdError, match="too many requests"):
            fixture.driver.propose(b"y", is_internal=True)
        await fixture.until_applied(32)
        await fixture.driver.stop()

    run(main)


def test_too_many_configuration_changes_are_rejected() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        change = ConfChange(ConfChangeKind.UPDATE, 1)
        for _ in range(QUEUED_CHANGES_MAX):
            fixture.driver.propose_conf_change(change)
        with pytest.raises(EtcdError, match="too many requests"):
            fixture.driver.propose_conf_change(change)
        await fixture.until(lambda: len(fixture.collector.applied) == 2 + QUEUED_CHANGES_MAX)
        await fixture.driver.stop()

    run(main)


def test_a_frame_holds_at_most_what_one_slice_applies(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        monkeypatch.setattr(inbox, "BATCH_PROPOSALS_MAX", 4)
        fixture = await DriverFixture(bootstrapped([1]), apply_count_max=4).started()
        for number in range(10):
            fixture.driver.propose(b"%d" % number)
        await fixture.until_applied(10)
        assert fixture.collector.datas == [b"%d" % number for number in range(10)]
        assert [len(entries) for _, entries in fixture.storage.frames[-3:]] == [4, 4, 2]
        await fixture.driver.stop()

    run(main)


def test_a_backlog_is_applied_in_slices_that_yield_to_the_event_loop() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2] * 50, (1, 2, 3), commit=51), apply_count_max=7)
        fixture.driver.start()
        turns = 0
        while fixture.driver.status.applied < 51:
            await asyncio.sleep(0)
            turns += 1
        assert max(fixture.collector.slices) == 7
        assert turns >= len(fixture.collector.slices) >= 50 // 7
        assert [entry.index for entry in fixture.collector.applied] == list(range(2, 52))
        await fixture.driver.stop()

    run(main)


def test_a_read_index_covers_all_earlier_acknowledged_writes() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        fixture.driver.propose(b"a")
        await fixture.until(lambda: fixture.collector.datas)
        assert await fixture.read() >= fixture.driver.status.commit
        await fixture.driver.stop()

    run(main)


def test_reads_share_read_index_requests_and_cancelled_reads_make_room(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        monkeypatch.setattr(pending_reads, "OPEN_READS_MAX", 1)
        monkeypatch.setattr(pending_reads, "READS_COUNT_MAX", 3)
        fixture = DriverFixture(with_log([2], (1, 2, 3)))
        fixture.driver.start()
        first = fixture.read()
        await asyncio.sleep(0)
        second = fixture.read()
        third = fixture.read()
        with pytest.raises(EtcdError, match="too many requests"):
            fixture.read()
        first.cancel()
        fourth = fixture.read()
        fixture.driver.step(Message(MessageKind.HEARTBEAT, 1, 2, 2, commit=2))
        await fixture.until(lambda: len(fixture.collector.of_kind(MessageKind.READ_INDEX)) == 1)
        response = MessageKind.READ_INDEX_RESPONSE
        context = fixture.collector.of_kind(MessageKind.READ_INDEX)[0].context
        fixture.driver.step(Message(response, 1, 2, 2, index=2, context=context))
        await fixture.until(lambda: len(fixture.collector.of_kind(MessageKind.READ_INDEX)) == 2)
        context = fixture.collector.of_kind(MessageKind.READ_INDEX)[1].context
        fixture.driver.step(Message(response, 1, 2, 2, index=2, context=context))
        assert [await second, await third, await fourth] == [2, 2, 2]
        await fixture.driver.stop()

    run(main)


def test_a_late_timer_is_one_tick() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2], (1, 2, 3)))
        fixture.driver.start()
        for _ in range(50):
            fixture.driver._tick()  # as if fifty were due at once
            assert fixture.driver._timer is not None
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert fixture.driver._core.state.election_elapsed == 1
        await fixture.driver.stop()

    run(main)


def test_a_received_snapshot_is_installed_off_the_loop() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2, 2], (1, 2, 3)))
        fixture.driver.start()
        meta = SnapshotMeta(10, 3, ConfState((1, 2, 3), ()))
        fixture.driver.step(Message(MessageKind.SNAPSHOT, 1, 2, 3, snapshot=meta))
        await fixture.until(lambda: fixture.installed == [meta] and fixture.collector.messages)
        response = fixture.collector.messages[-1]
        assert (response.kind, response.index) == (MessageKind.APPEND_RESPONSE, 10)
        assert fixture.driver.status.applied == 10
        assert fixture.driver.applied_meta() == meta
        await fixture.driver.stop()

    run(main)


def test_no_snapshot_can_be_taken_while_a_received_one_is_installed() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2, 2], (1, 2, 3)))
        fixture.driver.start()
        meta = SnapshotMeta(10, 3, ConfState((1, 2), ()))
        fixture.driver.step(Message(MessageKind.SNAPSHOT, 1, 2, 3, snapshot=meta))
        await fixture.until(lambda: fixture.installed)
        assert fixture.positions == [
            None,
            None,
        ]  # no consistent position exists during the installation
        await fixture.driver.stop()

    run(main)


def test_a_snapshot_without_an_installer_is_fatal() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2, 2], (1, 2, 3)))
        fixture.driver._installer = None
        fixture.driver.start()
        meta = SnapshotMeta(10, 3, ConfState((1, 2, 3), ()))
        fixture.driver.step(Message(MessageKind.SNAPSHOT, 1, 2, 3, snapshot=meta))
        await fixture.until(lambda: fixture.fatal)
        await fixture.driver.stop()

    run(main)


def test_compaction_is_allowed_up_to_the_snapshot_and_rejected_past_it() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        for _ in range(5):
            fixture.driver.propose(b"x")
        await fixture.until_applied(5)
        with pytest.raises(FatalError):
            fixture.driver.compact(4)
        fixture.snapshot()
        fixture.driver.compact(4)
        assert fixture.storage.first_index() == 5
        await fixture.driver.stop()

    run(main)


@pytest.mark.parametrize("is_ok", [False, True])
def test_a_learner_is_sent_a_snapshot_and_then_probed_according_to_the_report(is_ok: bool) -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        fixture.snapshot()
        fixture.driver.compact(2)
        fixture.driver.propose_conf_change(ConfChange(ConfChangeKind.ADD_LEARNER, 2))
        await fixture.until(lambda: fixture.driver.status.conf.learners == (2,))
        await fixture.until(lambda: fixture.collector.messages)
        rejected = fixture.collector.messages[0]
        assert rejected.kind is MessageKind.APPEND
        fixture.driver.step(
            Message(MessageKind.APPEND_RESPONSE, 1, 2, 2, rejected.index, is_rejected=True, hint=0)
        )
        await fixture.until(lambda: fixture.collector.requests)
        progress = fixture.driver._core.state.progress[2]
        assert progress.state is ProgressState.SNAPSHOT
        fixture.driver.report_snapshot(2, is_ok=is_ok)
        fixture.driver.report_unreachable(2)
        fixture.driver.report_unreachable(2)
        fixture.driver.propose(b"after the report")
        await fixture.until_applied(1)
        assert (progress.state, progress.next) == (ProgressState.PROBE, 3 if is_ok else 1)
        assert fixture.collector.requests[0].message.snapshot == SnapshotMeta(
            2, 2, ConfState((1,), ())
        )
        await fixture.driver.stop()

    run(main)


@pytest.mark.parametrize("fails", [False, True])
def test_a_learner_is_sent_entries_that_are_only_on_disk(
    monkeypatch: pytest.MonkeyPatch, fails: bool
) -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        fixture.driver.propose(b"old")
        await fixture.until_applied(1)
        fixture.storage.evicted = 3
        threads: list[int] = []
        entries = fixture.storage.entries

        def read(low: int, high: int, bytes_max: int) -> list[Entry]:
            if high <= fixture.storage.evicted + 1:
                threads.append(threading.get_ident())
                if fails and len(threads) == 1:
                    raise FatalError("cannot read")
            return entries(low, high, bytes_max)

        monkeypatch.setattr(fixture.storage, "entries", read)
        fixture.driver.propose_conf_change(ConfChange(ConfChangeKind.ADD_LEARNER, 4))
        await fixture.until(lambda: fixture.driver.status.conf.learners)
        hello = Message(MessageKind.APPEND_RESPONSE, 1, 4, 2, 4, is_rejected=True)
        fixture.driver.step(hello)
        if fails:
            progress = fixture.driver._core.state.progress[4]
            while progress.reading or not threads:  # noqa: ASYNC110 - the core has no callback for this
                await asyncio.sleep(0.001)
            fixture.driver.step(Message(MessageKind.HEARTBEAT_RESPONSE, 1, 4, 2))
        await fixture.until(lambda: any(message.entries for message in fixture.collector.messages))
        (sent,) = (message for message in fixture.collector.messages if message.entries)
        assert [entry.index for entry in sent.entries] == [1, 2, 3]
        assert threading.get_ident() not in threads
        await fixture.driver.stop()

    run(main)


def test_a_job_for_the_writer_runs_in_its_thread_and_between_frames() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        seen: list[int] = []
        await fixture.driver.run_in_writer(lambda: seen.append(threading.get_ident()))
        assert set(seen) == fixture.storage.threads

        def fail() -> None:
            raise OSError("no")

        with pytest.raises(OSError, match="no"):
            await fixture.driver.run_in_writer(fail)
        cancelled = fixture.driver.run_in_writer(lambda: None)
        cancelled.cancel()
        await fixture.driver.run_in_writer(lambda: None)
        await fixture.driver.stop()
        with pytest.raises(EtcdError, match="server stopped"):
            fixture.driver.run_in_writer(lambda: None)

    run(main)


def test_the_soft_state_callback_is_optional() -> None:
    async def main() -> None:
        fixture = DriverFixture(bootstrapped([1]))
        fixture.driver._on_soft_state = None
        await fixture.started()
        assert fixture.soft_states == []
        await fixture.driver.stop()

    run(main)


def test_a_sole_voter_reads_at_once_unless_its_disk_is_stalled() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        assert fixture.read().result() == fixture.driver.status.applied
        await fixture.propose_and_hold(b"a")
        assert fixture.read().result() == fixture.driver.status.applied
        assert fixture.collector.datas == []
        fixture.stall_disk()
        read = fixture.read()
        assert not read.done()  # a member with a stalled disk is not healthy
        fixture.storage.gate.set()
        assert await read == fixture.driver.status.commit
        assert fixture.collector.datas == [b"a"]
        await fixture.driver.stop()

    run(main)


def test_reads_stay_immediate_with_a_learner_but_not_with_a_second_voter() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        for kind, peer, is_sole_voter in (
            (ConfChangeKind.ADD_LEARNER, 2, True),
            (ConfChangeKind.ADD_VOTER, 3, False),
        ):
            applied = fixture.driver.status.applied
            fixture.driver.propose_conf_change(ConfChange(kind, peer))
            await fixture.until(lambda before=applied: fixture.driver.status.applied > before)
            assert fixture.read().done() == is_sole_voter
        stopped = fixture.read()
        await fixture.driver.stop()
        with pytest.raises(EtcdError, match="server stopped"):
            await stopped

    run(main)


def test_cancelled_reads_are_skipped_when_others_succeed_or_fail() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.propose_and_hold(b"a")
        fixture.stall_disk()
        cancelled = fixture.read()
        other = fixture.read()
        cancelled.cancel()
        fixture.storage.gate.set()
        assert await other == fixture.driver.status.applied
        await fixture.propose_and_hold(b"b")
        fixture.stall_disk()
        cancelled = fixture.read()
        other = fixture.read()
        cancelled.cancel()
        fixture.storage.gate.set()
        await fixture.driver.stop()
        with pytest.raises(EtcdError, match="server stopped"):
            await other

    run(main)


def test_a_write_that_fails_while_stopping_is_reported() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        fixture.storage.error = FatalError("disk full")
        await fixture.propose_and_hold(b"a")
        stopping = asyncio.create_task(fixture.driver.stop())
        await asyncio.sleep(0)
        fixture.storage.gate.set()
        await stopping
        assert [str(error) for error in fixture.fatal] == ["disk full"]
        assert fixture.collector.datas == []
        await asyncio.get_running_loop().shutdown_default_executor()

    run(main)


def test_a_requested_campaign_starts_without_waiting() -> None:
    async def main() -> None:
        fixture = DriverFixture(bootstrapped([1, 2, 3]))
        fixture.driver.start()
        await fixture.until(lambda: fixture.driver.status.applied == 3)
        fixture.driver.campaign()
        await fixture.until(lambda: fixture.soft_states)
        assert fixture.driver.status.role is Role.PRE_CANDIDATE
        assert fixture.driver.status.term == 1  # a pre-vote starts no new term
        await fixture.driver.stop()

    run(main)


def test_the_clock_can_be_advanced_by_many_ticks_at_once() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1, 2, 3])).started()
        counters = fixture.driver.status.counters
        for ticks, elections in ((ELECTION_TICKS - 1, 0), (ELECTION_TICKS, 1)):
            fixture.driver.advance(ticks)
            await asyncio.sleep(0)  # the batch runs in the next loop iteration
            await asyncio.sleep(0)
            assert counters.elections_started == elections
        await fixture.driver.stop()

    run(main)


def test_the_driver_reports_its_backlog() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.propose_and_hold(b"a")
        fixture.driver.propose(b"b")
        fixture.stall_disk()
        read = fixture.read()
        backlog = fixture.driver.backlog
        assert (backlog.proposals, backlog.new_reads) == (1, 1)
        fixture.storage.gate.set()
        await read
        await fixture.until_applied(2)
        assert sum(fixture.driver.backlog) == 0
        await fixture.driver.stop()

    run(main)


@pytest.mark.interpreted
def test_a_response_waits_for_the_write_and_leaves_with_the_next_batch() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2], (1, 2), term=2))
        fixture.driver.start()
        fixture.storage.gate.clear()
        fixture.driver.step(
            Message(MessageKind.APPEND, 1, 2, 2, 2, 2, entries=[Entry(2, 3, 0, b"a")])
        )
        await asyncio.to_thread(fixture.storage.began.wait)
        fixture.driver.propose(b"b")
        assert fixture.collector.sends == []
        fixture.storage.gate.set()
        await fixture.until(lambda: fixture.collector.sends)
        assert fixture.collector.sends == [[MessageKind.APPEND_RESPONSE, MessageKind.PROPOSE]]
        await fixture.driver.stop()

    run(main)


def test_a_stopped_leader_confirms_its_leadership_to_no_reader() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1])).started()
        await fixture.driver.stop()
        with pytest.raises(EtcdError):
            fixture.driver.confirm_leader(asyncio.get_running_loop().create_future())

    run(main)


@pytest.mark.interpreted
def test_a_snapshot_is_fatal_for_a_member_that_cannot_install_it() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2]))
        fixture.driver._installer = None
        fixture.driver.start()
        meta = SnapshotMeta(5, 3, ConfState((1, 2, 3), ()))
        fixture.driver.step(Message(MessageKind.SNAPSHOT, 1, 2, 4, snapshot=meta))
        await fixture.until(lambda: fixture.fatal)
        await fixture.driver.stop()
        assert "snapshot 5 received by a member without peers" in str(fixture.fatal[0])

    run(main)
