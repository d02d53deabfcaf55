"""What a member with a new store reports while it waits for admission, round by round."""

import asyncio
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from etcdpy.base.condition import SERVING, Condition
from etcdpy.base.errors import RejectedStoreError
from etcdpy.cluster.peers.protocol import Cause, PeerConnectionError, Report
from etcdpy.server.member import admission
from etcdpy.server.settings.config import Config
from etcdpy.store.markers.peer_records import AdmissionState
from etcdpy.tree.stored_membership import Member

FOUNDERS = tuple(Member(n, (f"http://127.0.0.1:{n}",)) for n in range(1, 6))
DOWN = PeerConnectionError(Cause.UNREACHABLE, "connection refused")
FOREIGN = PeerConnectionError(Cause.CLUSTER_ID, "mismatch")
UNTRUSTED = PeerConnectionError(Cause.UNREACHABLE, "remote error: tls: bad certificate")
BLANK = "blank"


def admitter_of(monkeypatch, rounds):
    """Return member 1 of five and its replica. Each round has the responses of the other four."""
    replica = MagicMock(condition=Condition(), seen=[])
    replica.initial.member_id = 1
    replica.initial.remotes = ()
    replica.driver.status.term = 0
    transport = replica.transport
    transport.limits.backoff_min_s = transport.limits.backoff_max_s = 0
    transport.bindings.records.admission = AdmissionState.WAITING
    transport.bindings.persist = AsyncMock()

    async def post_claim(url, _timeout_s):
        peer = int(url[-1])
        response = rounds[len(replica.seen) - (peer > 2)][peer - 2]
        if peer == 2:
            replica.seen.append(replica.condition.current.cause.partition(" yet")[2] or "waiting")
        if response is not BLANK:
            raise response
        return Report(peer, is_blank=True, is_recorded=True)

    transport.dialer.post_claim = post_claim
    monkeypatch.setattr(admission, "read_founders", lambda *_: FOUNDERS)
    monkeypatch.setattr(admission, "abandon", replica.abandon)
    monkeypatch.setattr(admission.directory, "has_other_store", lambda *_: False)
    return admission.Admitter(Config(), replica, Mock(members=())), replica


def test_the_condition_follows_the_latest_responses(monkeypatch):
    rounds = [
        [FOREIGN, DOWN, DOWN, DOWN],
        [DOWN, UNTRUSTED, DOWN, DOWN],
        [DOWN, DOWN, DOWN, DOWN],
        [FOREIGN, BLANK, DOWN, DOWN],
        [BLANK] * 4,
    ]
    admitter, replica = admitter_of(monkeypatch, rounds)
    states = []
    replica.condition.subscribe(states.append)
    asyncio.run(admitter.wait())
    assert replica.seen == [
        "waiting",
        ": its peers reject it for a cluster ID mismatch",
        " (http://127.0.0.1:3: remote error: tls: bad certificate)",
        "waiting",
        "waiting",
    ]
    assert (states[0].state, states[-1]) == ("waiting", SERVING)
    replica.transport.bindings.set_admission.assert_called_once_with(AdmissionState.ADMITTED)


def test_a_founder_gives_up_for_an_earlier_cluster(monkeypatch):
    admitter, replica = admitter_of(monkeypatch, [])
    admitter.give_up_founding("m2")
    with pytest.raises(RejectedStoreError, match="m2 has the data of an earlier cluster"):
        asyncio.run(admitter.wait())
    replica.abandon.assert_called_once()
