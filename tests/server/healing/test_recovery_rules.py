"""Which survivor may recover a cluster, and when acknowledged writes may be lost."""

import json

import pytest

from etcdpy.base.errors import PeerError
from etcdpy.server.healing.recovery_rules import Plan, Survey, Survivor, decide, describe
from etcdpy.tree.stored_membership import Member


def survivor(number, **changes):
    return Survivor(number, 7, f"store{number}", f"m{number}", 2, 10, True)._replace(**changes)


def survey(voter_count, *running, learner_count=0, has_pending_change=False):
    """Return the survey by the first of the `running` members."""
    numbers = range(1, voter_count + learner_count + 1)
    members = [Member(n, (f"http://m{n}:1",), f"m{n}", (), n > voter_count) for n in numbers]
    own = running[0]
    found = {one.member_id: one for one in running}
    responses = {n: found.get(n, "refused") for n in numbers if n != own.member_id}
    return Survey(own, members, {n: f"store{n}" for n in numbers}, responses, has_pending_change)


@pytest.mark.parametrize(
    ("found", "plan"),
    [
        (survey(3, survivor(1)), Plan(("m2", "m3"), True, ("store2", "store3"))),
        (survey(2, survivor(1)), Plan(("m2",), False, ())),
        (survey(2, survivor(1), has_pending_change=True), Plan(("m2",), True, ("store2",))),
        (survey(4, survivor(2), survivor(1)), Plan(("m3", "m4"), False, ())),
        # A learner does not count towards a majority, but may have the most recent log.
        (survey(2, survivor(3), learner_count=1), Plan(("m1", "m2"), True, ("store1", "store2"))),
        (
            survey(2, survivor(3, last_index=11), survivor(1), learner_count=1),
            Plan(("m2",), False, ()),
        ),
        # Neither an empty store, another store nor another cluster counts.
        (survey(2, survivor(1), survivor(2, has_data=False)), Plan(("m2",), False, ())),
        (survey(2, survivor(1), survivor(2, store_id="x", last_term=9)), Plan(("m2",), False, ())),
        (
            survey(2, survivor(1), survivor(2, cluster_id=8, leads_quorum=True)),
            Plan(("m2",), False, ()),
        ),
        (
            survey(3, survivor(1), survivor(2, is_withdrawn=True, last_term=9)),
            Plan(("m3",), True, ("store2", "store3")),
        ),
        (
            survey(3, survivor(1), survivor(2, is_diverged=True, last_term=9)),
            Plan(("m3",), True, ("store2", "store3")),
        ),
        (survey(2, survivor(1, is_withdrawn=True)), Plan(("m2",), True, ("store2",))),
    ],
)
def test_writes_may_be_lost_unless_every_majority_has_a_survivor(found, plan):
    assert decide(found) == plan
    assert len(describe(found)) == len(found.members)


@pytest.mark.parametrize(
    ("found", "reason"),
    [
        (survey(1, survivor(1, leads_quorum=True)), "has a quorum, led by m1"),
        (survey(5, survivor(1), survivor(2, leads_quorum=True)), "has a quorum, led by m2"),
        (survey(3, survivor(1), survivor(2)), "2 of 3 voters respond"),
        (survey(3, survivor(1), survivor(2, store_id="x", leads_quorum=True)), "second cluster"),
        (survey(3, survivor(1, connected=(2,))), "member 2 is connected to m1"),
        (survey(5, survivor(1), survivor(2, connected=(1, 4))), "member 4 is connected to m2"),
        (survey(5, survivor(1), survivor(2, last_index=11)), "m2 has a more recent log"),
        (survey(5, survivor(1), survivor(2, last_term=3, last_index=9)), "m2 has a more recent"),
        (survey(5, survivor(1, is_withdrawn=True, last_term=3), survivor(2)), "m2 has a more"),
        (survey(5, survivor(1), survivor(2, is_recovering=True)), "in progress on m2"),
        (survey(3, survivor(1, is_diverged=True)), "may have diverged"),
        (survey(3, survivor(1, has_data=False)), "has not received the cluster's data"),
    ],
)
def test_a_recovery_is_rejected(found, reason):
    assert reason in decide(found)


def test_a_response_is_decoded_and_may_have_further_fields():
    sent = survivor(1, connected=(2, 3))
    assert Survivor.decode(json.dumps(sent._asdict() | {"later": 1}).encode()) == sent


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"{}",
        survivor(1, last_index="10").encode(),
        survivor(1, connected=[float("inf")]).encode(),
        survivor(1, connected=None).encode(),
    ],
)
def test_a_malformed_response_is_rejected(body):
    with pytest.raises(PeerError):
        Survivor.decode(body)
