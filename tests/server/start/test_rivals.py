"""When a single member serves beside what its flags list, and when two members are one cluster."""

import re

import pytest

from etcdpy.base import rosters
from etcdpy.base.rosters import Kinship, Roster
from etcdpy.server.healing.presence import Presence
from etcdpy.server.start import rivals
from etcdpy.server.start.rivals import GRACE_S, Neighbourhood
from tests.server.start.mutants import find_survivors

OWN_URL = "http://a:2380"
URL = "http://b:2380"
SINGLE = Roster("c", "a", {"a": "1"}, process_id="p")
PAIR = SINGLE._replace(stores={"a": "1", "b": "2"})
PEER = PAIR._replace(member_id="b", process_id="q")

KINSHIPS = {
    "peers": (PAIR, PEER, Kinship.ONE_CLUSTER),
    "the same process": (SINGLE, SINGLE, Kinship.ONE_CLUSTER),
    "unknown stores": (PAIR, PEER._replace(stores={"a": "", "b": ""}), Kinship.ONE_CLUSTER),
    "a common peer": (
        PAIR._replace(reached_ids=frozenset("b")),
        Roster("c", "d", {"b": "2", "d": "4"}, frozenset("b")),
        Kinship.ONE_CLUSTER,
    ),
    "a removed member": (SINGLE, PEER, Kinship.PARTED),
    "another cluster ID": (PAIR, PEER._replace(cluster_id="d"), Kinship.SEPARATE),
    "another store": (PAIR, PEER._replace(stores={"a": "9", "b": "2"}), Kinship.SEPARATE),
    "a copy": (SINGLE, SINGLE._replace(process_id="q"), Kinship.SEPARATE),
    "both forced": (SINGLE, PEER._replace(stores={"b": "2"}), Kinship.SEPARATE),
}

KEYS = Presence(SINGLE, has_had_data=True, is_serving=False)
EMPTY = KEYS._replace(has_had_data=False)
RIVAL = Presence(Roster("d", "b", {"b": "2"}), has_had_data=True, listed_urls=frozenset({OWN_URL}))
EMPTY_RIVAL = RIVAL._replace(has_had_data=False)
MINORITY = RIVAL._replace(has_quorum=False)
PREVIOUS_RELEASE = Presence(RIVAL.roster)
SHRUNK = frozenset("b")


def serving(own):
    return own._replace(is_serving=True)


def unrelated(other):
    return other._replace(listed_urls=frozenset({"http://c:2380"}))


def beside(own, *others, **fields):
    neighbours = {f"{URL}{number or ''}": other for number, other in enumerate(others)}
    return Neighbourhood(own, frozenset({OWN_URL}), neighbours, **fields)


#: Each situation, and a pattern for its verdict.
VERDICTS = {
    "its peers are down": (beside(KEYS, silent_urls=(URL,)), "Serve"),
    "a cluster of several": (beside(KEYS._replace(roster=PAIR), RIVAL), "Serve"),
    "both have keys": (beside(serving(KEYS), RIVAL), f"Stop.*{URL} .*both have.*lasting=False"),
    "the rival does not list it": (beside(KEYS, unrelated(RIVAL)), "Stop"),
    "the rival has release 2.1": (beside(KEYS, PREVIOUS_RELEASE), "Stop.*may have"),
    "the rival is loading": (beside(KEYS, RIVAL._replace(is_loading=True)), "Serve"),
    "an old machine is powered on": (beside(serving(KEYS), MINORITY), "Serve"),
    "the rival's quorum may need this machine": (beside(KEYS, MINORITY), "Stop"),
    "empty, beside a minority": (beside(serving(EMPTY), MINORITY), "Stop.*lasting=True"),
    "a removed member runs": (
        beside(KEYS, RIVAL._replace(roster=PEER), removed_ids=SHRUNK),
        "Serve",
    ),
    "a copy from before the cluster grew": (beside(KEYS, RIVAL._replace(roster=PEER)), "Stop"),
    "shrunk, and the address is reused": (
        beside(KEYS, unrelated(RIVAL), removed_ids=SHRUNK),
        "Serve",
    ),
    "shrunk, and listed": (beside(KEYS, RIVAL, removed_ids=SHRUNK), "Stop"),
    "shrunk, and perhaps listed": (beside(KEYS, PREVIOUS_RELEASE, removed_ids=SHRUNK), "Stop"),
    "an empty rival appears": (beside(serving(KEYS), EMPTY_RIVAL), "Serve"),
    "an empty rival has yet to stop": (beside(KEYS, EMPTY_RIVAL), "Hold.*only this member has"),
    "an empty rival has stopped": (beside(KEYS, EMPTY_RIVAL._replace(is_serving=False)), "Serve"),
    "an empty rival will not stop": (beside(KEYS, unrelated(EMPTY_RIVAL)), "Serve"),
    "it has got keys since": (beside(KEYS, has_met_data=True), "Serve"),
    "empty, beside keys": (beside(EMPTY, EMPTY_RIVAL, RIVAL), "Stop.*only that.*lasting=True"),
    "empty, and the keys are down": (beside(EMPTY, has_met_data=True), "Stop.*has found"),
    "both are empty": (beside(serving(EMPTY), EMPTY_RIVAL), "Stop.*neither.*lasting=False"),
    "empty, beside release 2.1": (beside(EMPTY, PREVIOUS_RELEASE), "Stop.*never.*lasting=False"),
    "empty, and nothing runs": (beside(EMPTY), "Serve"),
    "empty, and a peer is silent": (beside(EMPTY, silent_urls=(URL,)), f"Hold.*{URL}"),
    "empty, and it stays silent": (beside(EMPTY, silent_urls=(URL,), asked_for_s=GRACE_S), "Serve"),
    "empty, and it has served": (beside(serving(EMPTY), silent_urls=(URL,)), "Serve"),
    "empty, and a peer is loading": (
        beside(EMPTY, RIVAL._replace(is_loading=True), asked_for_s=GRACE_S),
        "Hold",
    ),
}


def check_kinship(name):
    one, other, expected = KINSHIPS[name]
    assert rosters.find_kinship(one, other) is rosters.find_kinship(other, one) is expected


def check_verdict(name):
    found, pattern = VERDICTS[name]
    assert re.match(pattern, repr(rivals.judge_rivals(found)))


@pytest.mark.parametrize("name", KINSHIPS)
def test_a_kinship(name):
    check_kinship(name)


@pytest.mark.parametrize("name", VERDICTS)
def test_a_verdict(name):
    check_verdict(name)


def test_the_cases_catch_a_mutant_of_each_rule():
    assert find_survivors(rosters, lambda: [*map(check_kinship, KINSHIPS)]) == []
    assert find_survivors(rivals, lambda: [*map(check_verdict, VERDICTS)]) == []
