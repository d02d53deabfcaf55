"""The decisions of `etcdpy install --restart`, as tables."""

import pytest

from etcdpy.cli.init.restart_rules import Action, Facts, Peer, decide, find_obstacle


@pytest.mark.parametrize(
    ("facts", "action"),
    [
        ("is_new is_stopped is_outdated", Action.START),
        ("is_stopped is_outdated", Action.STAY_STOPPED),
        ("is_stopped is_outdated allows_downtime", Action.STAY_STOPPED),
        ("", Action.KEEP_RUNNING),
        ("was_ready", Action.KEEP_RUNNING),
        ("was_ready allows_downtime", Action.KEEP_RUNNING),
        ("is_outdated", Action.RESTART),
        ("was_ready is_outdated", Action.RESTART_IF_PERMITTED),
        ("was_ready is_outdated allows_downtime", Action.RESTART),
    ],
)
def test_the_action_follows_from_the_facts(facts, action):
    assert decide(Facts(*(name in facts.split() for name in Facts._fields))) is action


@pytest.mark.parametrize(
    ("members", "may_stop"),
    [
        *((one, True) for one in ("VVV", "vVV", "VVVl", "VVVV", "VVVVv", "LV", "LVVv")),
        *((one, False) for one in ("", "V", "VV", "VVv", "vVv", "VVvL", "VVVv", "VVVvv")),
    ],
)
def test_a_voter_may_stop_only_if_the_others_are_a_quorum(members, may_stop):
    """The first member asks. V is a voter, L a learner, and a small letter one that is down."""
    peers = [Peer(str(n), one in "Vv", "is down" * one.islower()) for n, one in enumerate(members)]
    assert (find_obstacle("0", peers) == "") is may_stop
