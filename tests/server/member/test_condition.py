"""A real member's components report to its condition, and monitoring shows that."""

from pathlib import Path

import pytest

from etcdpy import Server
from etcdpy.base.condition import SERVING, Reason, State
from etcdpy.base.manual import MANUAL
from etcdpy.server.engine.disk_space import Room
from etcdpy.server.member.member import Member
from etcdpy.server.monitoring.report.sample import DIVERGED, Readiness
from etcdpy.server.monitoring.report.sampler import take_sample
from tests.harness.local_member import run, running, until
from tests.harness.ports import free_port


def readiness_of(member: Member) -> Readiness:
    return take_sample(member.monitor.sources, member.usage, 0).readiness


def test_a_member_is_starting_until_it_serves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    start = Member.start
    seen = []

    async def observe(member: Member, listeners: object) -> None:
        seen.append(await member.monitor.health.check("readyz", "linearizable_read"))
        member.condition.subscribe(seen.append)
        await start(member, listeners)

    async def test() -> None:
        async with running(tmp_path / "d") as member:
            assert seen == ["the member is starting and waits for a quorum", SERVING]
            assert readiness_of(member) == Readiness()

    monkeypatch.setattr(Member, "start", observe)
    run(test)


def test_the_first_suspension_closes_the_client_port_and_shows_everywhere(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            health = member.monitor.health
            text = "the cause; the remedy"
            member.condition.report("one", Reason(State.SUSPENDED, "the cause", "the remedy"))
            member.condition.report("two", Reason(State.SUSPENDED, "another cause"))
            assert not member.monitor.sources.servers["client"].is_ready
            logged = [line for line in caplog.messages if "does not serve" in line]
            assert logged == [f"this member does not serve clients: {text}"]
            assert await health.check("readyz", "linearizable_read") == text
            assert await health.find_problem() == f"SUSPENDED: {text}"
            assert b"\netcdpy_suspended 1\n" in member.monitor.render_metrics()
            assert readiness_of(member) == Readiness(text, is_suspended=True)

    run(test)


def test_a_full_disk_is_reported_until_it_has_room(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            disk = member.monitor.sources.disk_space
            for room, state in ((Room.FULL, State.FULL), (Room.LOW, State.SERVING)):
                disk.room = room
                disk.on_change()
                assert (member.condition.current.state, member.condition.refusal) == (state, "")
                line = b"\netcdpy_disk_full %d\n" % (state is State.FULL)
                assert line in member.monitor.render_metrics()

    run(test)


def test_a_diverged_member_still_accepts_clients(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path / "d") as member:
            member._checker._own_state.accept_notice()
            assert member.condition.accepts_clients
            assert member.condition.current.text.startswith(f"{DIVERGED.reason}; see {MANUAL}/")
            assert readiness_of(member) == DIVERGED

    run(test)


def test_a_learner_without_a_seat_is_a_standby(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    start = Member.start
    members = []
    monkeypatch.setattr(Member, "start", lambda *given: members.append(given[0]) or start(*given))
    urls = [f"http://127.0.0.1:{free_port()}" for _ in range(2)]
    voter, learner = (
        Server(
            data_dir=tmp_path / name,
            name=name,
            listen_peer_urls=url,
            initial_advertise_peer_urls=url,
            join=urls[0],
            cluster_size=1,
        )
        for name, url in zip("ab", urls, strict=True)
    )
    with voter, learner:
        expected = [State.SERVING, State.STANDBY]
        run(lambda: until(lambda: [one.condition.current.state for one in members] == expected))
