"""Feature levels in the peer handshake, and the rejection of releases that are too old."""

import pytest

from etcdpy.base.errors import PeerError
from etcdpy.cluster.peers.protocol import (
    LEVEL,
    PROTOCOL,
    STATUSES,
    STREAM_SEED,
    Cause,
    Handshake,
    Identity,
    PeerConnectionError,
    read_handshake,
    read_handshake_response,
)
from tests.http.peering import CLUSTER_ID, Node, handshake, run, stop_all, until

ME = Identity(CLUSTER_ID, 1, "3.4.23", level=2, level_min=2)
TOO_OLD = "the cluster requires feature level 2; level 1 is too old"


@pytest.mark.parametrize(
    ("level_header", "level"), [({}, 1), ({LEVEL: "2"}, 2), ({LEVEL: "3"}, 3), ({LEVEL: "-7"}, 1)]
)
def test_a_peer_that_sends_no_level_has_the_first_level(
    level_header: dict[str, str], level: int
) -> None:
    headers = {**handshake(2, 1, X_Etcdpy_Level=""), **level_header}
    parsed = read_handshake(headers, Identity(CLUSTER_ID, 1, "3.4.23"), ())
    assert isinstance(parsed, Handshake)
    assert parsed.level == level


def test_a_release_below_the_current_level_is_rejected() -> None:
    assert read_handshake(handshake(2, 1, X_Etcdpy_Level="2"), ME, ()).level == 2
    with pytest.raises(PeerConnectionError) as refused:
        read_handshake(handshake(2, 1, X_Etcdpy_Level=""), ME, ())
    cause = refused.value.cause
    assert (STATUSES[cause], cause, str(refused.value)) == (426, Cause.VERSION, TOO_OLD)


def test_the_dialler_rejects_an_acceptor_that_is_too_old() -> None:
    headers = {PROTOCOL: "2", STREAM_SEED: "7"}
    with pytest.raises(PeerConnectionError, match=TOO_OLD) as refused:
        read_handshake_response(headers, ME, 2)
    assert isinstance(refused.value, PeerError)
    assert refused.value.cause is Cause.VERSION
    assert read_handshake_response(headers | {LEVEL: "2"}, ME, 2)[0].level == 2


def level_of(node: Node, other: Node) -> int:
    """Return the level that `node` has recorded for another member."""
    peer = node.find_peer(other.id)
    assert peer is not None
    return peer.level


def test_levels_are_exchanged_and_count_only_while_connected() -> None:
    async def test() -> None:
        old, new = Node(1), Node(2, level=2)
        old.knows(new)
        new.knows(old)
        assert (level_of(new, old), level_of(old, new)) == (0, 0)
        await old.start()
        await new.start()
        try:
            await until(lambda: old.has_dialled(new) and new.has_dialled(old), "connected")
            assert (level_of(new, old), level_of(old, new)) == (1, 2)
            await old.stop()
            await until(lambda: level_of(new, old) == 0, "the peer is disconnected")
        finally:
            await stop_all([old, new])

    run(test)


def test_after_an_upgrade_no_connection_to_an_older_release_is_made() -> None:
    async def test() -> None:
        old, new = Node(1), Node(2, level=2)
        new.transport.require_level(2)
        new.knows(old)
        old.knows(new)
        await old.start()
        await new.start()
        try:
            refused = new.transport.counters.rejected
            failed = new.transport.counters.failed
            await until(lambda: refused[Cause.VERSION] and failed[Cause.VERSION], "both ways")
            await until(lambda: old.transport.counters.failed[Cause.VERSION], "the rejection")
            assert not new.has(old)
        finally:
            await stop_all([old, new])

    run(test)
