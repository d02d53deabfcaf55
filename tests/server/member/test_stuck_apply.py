"""A real member whose apply waits for the disk: health, logging, and what counts as progress."""

from pathlib import Path

import pytest

from etcdpy.base.condition import State
from etcdpy.consensus.interfaces import Applied
from etcdpy.consensus.messages import Entry, EntryKind
from tests.harness.local_member import put, run, running, until

pytestmark = pytest.mark.interpreted


def test_a_stuck_member_is_unhealthy_until_apply_continues(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            driver = member.replica.driver
            health = member.monitor.health
            with monkeypatch.context() as patch:
                patch.setattr(member.replica.engine_runner, "has_room", lambda: False)
                result = member.v2.propose(put(member, "a"))
                await until(lambda: driver.status.commit > driver.status.applied)
                assert await health.find_problem() == ""
                await until(lambda: driver.advance(10) or driver.status.is_apply_stuck)
                await until(lambda: member.condition.current.state is State.STUCK)
                assert (await health.find_problem()).startswith("APPLY STUCK: it cannot apply")
                await until(lambda: "cannot apply entry" in caplog.text)
            await result
            assert member.condition.current.state is State.SERVING
            assert await health.find_problem() == ""

    run(test)


def test_apply_is_not_blocked_while_the_disk_makes_progress(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            replica = member.replica
            reader = replica.engine_runner.reader
            index = replica.applier.applied
            entries = [Entry(2, index + 1, EntryKind.NORMAL, b"")]
            collected_counts = iter((0, 0, 1, 0))

            def miss(_: object) -> Applied:
                reader.collected_count += next(collected_counts)
                reader.miss_count += 1
                return Applied(index)

            with monkeypatch.context() as patch:
                patch.setattr(replica.applier, "apply", miss)
                replica.apply(entries)
                assert [replica.apply(entries).is_blocked for _ in range(3)] == [True, False, True]
                patch.setattr(replica.engine_runner, "has_room", lambda: False)
                queue = replica.kv_machine.store.engine.queue
                patch.setattr(queue, "first", queue.first + 1)
                assert [replica.apply(entries).is_blocked for _ in range(2)] == [False, True]

    run(test)
