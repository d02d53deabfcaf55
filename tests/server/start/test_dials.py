"""What each kind of dial means for each kind of store."""

import pytest

from etcdpy.cluster.peers.protocol import Cause, Dial, Handshake
from etcdpy.server.start import dials
from etcdpy.server.start.dials import Judgement, Own
from etcdpy.store.markers.peer_records import AdmissionState
from tests.server.start.mutants import find_survivors

IGNORE, LEARN, REJECT_START, SUSPEND = Judgement
SENDER = 2
FOUNDER = Own(
    member_id=1,
    store_id=b"own",
    peer_urls=("http://m1:2380",),
    state=AdmissionState.SOLE_FOUNDER,
    is_alone=True,
    has_had_peers=False,
    is_young=True,
    is_automatic=False,
    has_token=False,
    requires_proof=False,
    trusts_addresses=False,
    diallers_s={},
)
WAITING = {"state": AdmissionState.WAITING}
ONE_OF_THREE = WAITING | {"is_alone": False}
AUTOMATIC = {"is_automatic": True}
TOKEN = {"has_token": True, "requires_proof": True}
AUTH = {"requires_proof": True, "trusts_addresses": True}
OLD = {"is_young": False}
PERSISTS = {"diallers_s": {SENDER: 5.0}}
SECOND = {"diallers_s": {3: 1.0}}


def dial(mismatch=None, *, expected=b"earlier", sender=SENDER, to=1, host="m1:2380", proven=False):
    return Dial(Handshake(sender, to, "", (), b"peer", expected), proven, mismatch, host)


def foreign(**fields):
    return dial(Cause.CLUSTER_ID, **fields)


CASES = {
    "a former peer": (dial(), {}, SUSPEND),
    "a peer that knows this store": (dial(expected=b"own"), {}, IGNORE),
    "a peer that has never met it": (dial(expected=b""), {}, IGNORE),
    "after a second member was added": (dial(), {"is_alone": False}, IGNORE),
    "after a second member has left": (dial(), {"has_had_peers": True}, SUSPEND),
    "a forced store": (dial(), {"state": AdmissionState.ADMITTED}, IGNORE),
    "a restored store": (dial(), {"state": AdmissionState.RESTORED}, IGNORE),
    "without the token": (dial(), TOKEN, IGNORE),
    "with the token": (dial(proven=True), TOKEN, SUSPEND),
    "a young store with authentication": (dial(), AUTH, SUSPEND),
    "an old store with authentication": (dial(), AUTH | OLD, IGNORE),
    "an old, open store": (dial(), OLD, SUSPEND),
    "for a later member ID": (dial(Cause.MEMBER_ID), {}, SUSPEND),
    "for a member that has left": (dial(Cause.MEMBER_ID), {"has_had_peers": True}, IGNORE),
    "from its own ID": (dial(Cause.MEMBER_ID, sender=1), {}, IGNORE),
    "another cluster's first dial": (foreign(), {}, LEARN),
    "another cluster's early repeat": (foreign(), {"diallers_s": {SENDER: 4.9}}, LEARN),
    "another cluster persists": (foreign(), PERSISTS, SUSPEND),
    "it persists, and expects no store": (foreign(expected=b""), PERSISTS, LEARN),
    "it persists, for another ID": (foreign(to=7), PERSISTS, IGNORE),
    "it persists, at an automatic member": (foreign(to=7), AUTOMATIC | PERSISTS, SUSPEND),
    "it persists, for another host": (foreign(host="old:2380"), AUTOMATIC | PERSISTS, IGNORE),
    "another cluster proves the token": (foreign(proven=True), AUTOMATIC | TOKEN, SUSPEND),
    "a second dialler": (foreign(), SECOND, SUSPEND),
    "a second dialler at an old store": (foreign(), SECOND | OLD, LEARN),
    "a second dialler at an automatic member": (foreign(), SECOND | AUTOMATIC, LEARN),
    "waiting: a former peer": (dial(), ONE_OF_THREE, REJECT_START),
    "waiting: a former peer without the token": (dial(), ONE_OF_THREE | TOKEN, REJECT_START),
    "waiting: a new peer": (dial(expected=b""), ONE_OF_THREE, LEARN),
    "waiting: an unproven new peer": (dial(expected=b""), ONE_OF_THREE | AUTH, IGNORE),
    "waiting: for another member": (dial(Cause.MEMBER_ID), ONE_OF_THREE, IGNORE),
    "waiting alone: any peer": (dial(expected=b""), WAITING, REJECT_START),
    "waiting alone: another cluster knows its ID": (foreign(), WAITING, REJECT_START),
    "waiting alone and automatic: another cluster": (foreign(), WAITING | AUTOMATIC, IGNORE),
    "waiting alone with a token: another cluster": (foreign(), WAITING | TOKEN, IGNORE),
}


def check(name):
    incoming, changes, judgement = CASES[name]
    assert dials.judge_dial(incoming, FOUNDER._replace(**changes)) is judgement


def check_proofs():
    assert dials.needs_proof(FOUNDER._replace(**TOKEN))
    assert not dials.needs_proof(FOUNDER._replace(**TOKEN, is_alone=False))


@pytest.mark.parametrize("name", CASES)
def test_a_dial_is_judged(name):
    check(name)


def test_only_a_member_that_a_dial_can_stop_asks_a_stranger_for_a_proof():
    check_proofs()


@pytest.mark.parametrize(
    ("host", "url", "judgement"),
    [
        ("10.0.0.1:2380", "http://10.0.0.1:2380", LEARN),
        ("etcd-0", "https://Etcd-0:443", LEARN),
        ("[::1]:2380", "http://[::1]:2380", LEARN),
        ("other-0:2380", "http://etcd-0:2380", IGNORE),  # its DNS record is stale
        ("", "http://etcd-0:2380", IGNORE),
        ("[", "http://etcd-0:2380", IGNORE),
    ],
)
def test_only_a_dial_of_its_own_host_concerns_a_founder(host, url, judgement):
    own = FOUNDER._replace(peer_urls=(url,), is_automatic=True)
    assert dials.judge_dial(foreign(host=host), own) is judgement


def test_the_cases_catch_a_mutant_of_each_rule():
    def check_all():
        check_proofs()
        for name in CASES:
            check(name)

    assert find_survivors(dials, check_all) == []
