"""A repeated problem with a peer is logged once, and counted every time."""

import pytest

from etcdpy.cluster.peers.logged_once import LOGGED_COUNT_MAX, LoggedOnce
from etcdpy.cluster.peers.protocol import Cause
from tests.cluster.peers.raw_peer import PING, dial, lone_member, send_request
from tests.cluster.peers.raw_snapshot import Body, post, valid_body
from tests.http.peering import handshake, logged, run, until

TIMES = 20


def test_a_problem_is_new_once_per_peer_until_it_is_forgotten() -> None:
    logged_once = LoggedOnce()
    assert [
        logged_once.is_new("a", "x"),
        logged_once.is_new("a", "x"),
        logged_once.is_new("a", "y"),
    ] == [1, 0, 1]
    assert logged_once.is_new("b", "x")
    logged_once.forget("a")
    assert (logged_once.has("a"), logged_once.has("b")) == (False, True)
    assert [logged_once.is_new("a", "x"), logged_once.is_new("b", "x")] == [True, False]


def test_the_number_of_remembered_problems_is_limited() -> None:
    logged_once = LoggedOnce()
    assert all(logged_once.is_new(f"{number:x}", "x") for number in range(LOGGED_COUNT_MAX))
    assert not logged_once.is_new("one more", "x")


@pytest.mark.usefixtures("both_upgrades")
def test_a_guest_peer_that_keeps_reconnecting_is_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level("INFO")

    async def test() -> None:
        async with lone_member() as node:
            rejected = node.transport.counters.rejected
            for _ in range(TIMES):
                async with dial(node) as dialled:
                    await dialled.open_stream(0xBAD, 1)
                    dialled.write(dialled.frame(PING, b"12345678"))
                    await dialled.receive()
                    dialled.write(b"\xff" * 100)
                    await dialled.wait_closed()
                await until(lambda: node.find_peer(0xBAD) is None, "forgotten")
            assert rejected[Cause.PROTOCOL_ERROR] == TIMES

    run(test)
    assert logged(caplog, "added peer bad, which is not a known member yet") == 1
    assert logged(caplog, "peer bad became active") == 1
    assert logged(caplog, "peer bad became inactive") == 1
    assert logged(caplog, "lost the TCP streaming connection from peer bad (") == 1
    assert logged(caplog, "peer bad at ") <= 1  # if it was dialled meanwhile
    assert logged(caplog, "bad") <= 5


def test_rejected_snapshots_are_logged_once_until_one_is_accepted(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level("INFO")
    no_tree = Body().head().block(2, 1, b"no tree").foot(1, 1, 7).data

    async def test() -> None:
        async with lone_member() as node:
            for _ in range(TIMES):
                assert (await post(node, no_tree)).status == 400
            assert logged(caplog, "failed to save database snapshot from 2: damaged at row 1") == 1
            assert logged(caplog, "receiving database snapshot from 2") == 1
            assert node.transport.counters.rejected[Cause.PROTOCOL_ERROR] == TIMES
            assert (await post(node, valid_body().data)).status == 204
            assert (await post(node, no_tree)).status == 400
            assert logged(caplog, "failed to save database snapshot from 2") == 2

    run(test)


def test_an_id_is_the_same_however_it_is_written(caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with lone_member() as node:
            for text in ("bad", "BAD", "0bad"):
                headers = handshake(0xBAD, 3, **{"X-Server-From": text})
                assert (
                    await send_request(node, "GET /raft/stream/etcdpy/bad", headers)
                ).status == 421

    run(test)
    assert logged(caplog, "rejected a peer request from bad:") == 1
