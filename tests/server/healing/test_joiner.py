"""Each condition under which a process without a store founds a cluster, joins one or waits."""

from typing import Any

import pytest

from etcdpy.server.healing.join_protocol import (
    URLS_MAX,
    WRONG_TOKEN,
    JoinRequest,
    JoinResponse,
    Loss,
    Verdict,
)
from etcdpy.server.healing.joiner import REMEMBER_S, Joiner, Responses
from tests.server.healing.views import CLUSTER_ID, VOTERS, request_of, url_of

URLS = (url_of(1), url_of(2), url_of(3))
DNS_NAME = ("http://etcd:2380",)
DOWN = "connection refused"
NO_LEADER = JoinResponse(Verdict.WAIT, "no leader", cluster_id=CLUSTER_ID, members=VOTERS)
INVITATION = JoinResponse(Verdict.FOUND, member_id=2, members=VOTERS)


def founder(number: int, **fields: Any) -> JoinRequest:
    return request_of(number, **{"size": 3, "seeds": URLS, "candidates": URLS} | fields)


def responses_of(*requests: JoinRequest) -> dict[str, JoinResponse | str]:
    return {one.peer_urls[0]: JoinResponse(Verdict.JOINER, request=one) for one in requests}


def decide(request: JoinRequest, responses: Responses) -> JoinResponse | None:
    return Joiner(request, "token").decide(responses, 0.0)


def reason_of(decision: JoinResponse | None) -> str:
    assert decision is not None
    assert decision.verdict is Verdict.WAIT
    return decision.reason


def test_only_the_first_of_the_listed_members_founds_the_cluster() -> None:
    responses = responses_of(*map(founder, (3, 1, 2)))
    decision = decide(founder(1), responses)
    assert (decision.verdict, decision.member_id) == (Verdict.FOUND, decision.members[0].id)
    assert [one.peer_urls[0] for one in decision.members] == [*URLS]
    reason = reason_of(decide(founder(2), responses))
    assert reason == "m1 founds the cluster; if that lasts, its /readyz says why"


def test_members_beyond_the_cluster_size_are_not_founders() -> None:
    requests = [founder(number, size=2) for number in (1, 2, 3)]
    assert len(decide(requests[0], responses_of(*requests)).members) == 2


@pytest.mark.parametrize(
    ("third", "reason"),
    [
        (founder(3, loss=Loss.DAMAGED), "m3 has belonged to a cluster"),
        (founder(3, size=5), "m3 has another --join or --cluster-size"),
        (founder(3, seeds=URLS[1:]), "m3 has another --join or --cluster-size"),
        (founder(3, peer_urls=(url_of(3), url_of(2))), "two members have the same"),
        (founder(3, candidates=URLS[1:]), "not all found each other yet; it waits for m3"),
    ],
)
def test_founders_must_be_new_and_agree(third: JoinRequest, reason: str) -> None:
    responses = responses_of(founder(1), founder(2), third)
    assert reason in reason_of(decide(founder(1), responses))


def test_a_silent_member_prevents_the_founding() -> None:
    two = [founder(number, candidates=URLS[:2]) for number in (1, 2)]
    reason = reason_of(decide(two[0], responses_of(*two) | {url_of(3): DOWN}))
    assert f"needs all listed members ({url_of(3)}: {DOWN}); start them" in reason


@pytest.mark.parametrize("seeds", [URLS, DNS_NAME])
def test_a_founder_says_how_to_stop_waiting_for_a_retired_machine(seeds: tuple[str, ...]) -> None:
    requests = [founder(number, seeds=seeds) for number in (1, 2, 3)]
    joiner = Joiner(requests[0], "token")
    responses = responses_of(*requests) | {url_of(4): DOWN}
    joiner.on_dial([url_of(4)], is_sole=False)
    reason = reason_of(joiner.decide(responses, 0))
    assert f"({url_of(4)}: {DOWN}); start them" in reason
    assert "keep them stopped and restart this member" in reason
    # A restart does not help while a listed member is silent too.
    assert "restart" not in reason_of(joiner.decide(responses | {url_of(3): DOWN}, 0))
    assert "restart" not in reason_of(joiner.decide(responses | {url_of(4): WRONG_TOKEN}, 0))


def test_a_reason_counts_the_silent_machines_that_it_does_not_name() -> None:
    reason = reason_of(decide(founder(1), {url_of(number): DOWN for number in range(2, 7)}))
    assert f"{url_of(4)}: {DOWN}; and 2 more)" in reason


def test_a_dns_name_needs_as_many_members_as_the_size() -> None:
    alone = founder(1, seeds=DNS_NAME, candidates=URLS[:1])
    assert "needs 3 members, and 1 were found" in reason_of(decide(alone, responses_of(alone)))
    listed = alone._replace(seeds=URLS[:1])
    assert decide(listed, responses_of(listed)).verdict is Verdict.FOUND


def test_a_member_that_dns_omits_still_counts_for_a_while() -> None:
    three = [founder(number, seeds=DNS_NAME) for number in (1, 2, 3)]
    joiner = Joiner(three[0], "token")
    assert reason_of(joiner.decide(responses_of(*three, founder(4, seeds=DNS_NAME)), 0))
    assert reason_of(joiner.decide(responses_of(*three), REMEMBER_S - 1))
    assert joiner.decide(responses_of(*three), REMEMBER_S).verdict is Verdict.FOUND


def test_an_invitation_is_followed_only_while_all_founders_respond() -> None:
    """Member 3 may have run a cluster with this one's earlier store, which member 1 has missed."""
    joiner = Joiner(founder(2), "token")
    responses = {url_of(1): INVITATION}
    assert f"{url_of(3)}: not asked yet" in reason_of(joiner.decide(responses, 0))
    assert url_of(3) in joiner.urls
    assert DOWN in reason_of(joiner.decide(responses | {url_of(3): DOWN}, 0))
    assert joiner.decide(responses | responses_of(founder(3)), 0) == INVITATION


def test_a_running_cluster_takes_precedence() -> None:
    accepted = JoinResponse(Verdict.ACCEPTED)
    rejected = JoinResponse(Verdict.REJECTED)
    final = NO_LEADER._replace(reason="from the leader", is_final=True)
    responses: dict[str, JoinResponse | str] = {url_of(1): INVITATION}
    for number, best in enumerate((NO_LEADER, final, accepted, rejected), 3):
        responses[url_of(number)] = best
        assert decide(founder(2), responses) == best


@pytest.mark.parametrize("request_", [request_of(1), founder(1)])
def test_a_joiner_that_has_reached_its_cluster_never_founds_one(request_: JoinRequest) -> None:
    joiner = Joiner(request_, "token")
    assert joiner.decide({url_of(2): NO_LEADER}, 0) == NO_LEADER
    assert [*joiner.urls] == [url_of(2), url_of(3)]
    assert "m1 has belonged to a cluster" in reason_of(joiner.decide({url_of(2): DOWN}, 0))


@pytest.mark.parametrize(
    "rejection",
    ['it responded 403 "the join token is missing or wrong"', "it runs without --join-token-file"],
)
@pytest.mark.parametrize("other", [DOWN, NO_LEADER])
def test_a_rejection_is_blamed_on_the_token(rejection: str, other: JoinResponse | str) -> None:
    responses = {url_of(2): rejection, url_of(3): other}
    reason = reason_of(decide(founder(1, loss=Loss.DAMAGED), responses))
    assert rejection in reason
    assert "the same --join-token-file" in reason


def test_starting_afresh_is_suggested_only_if_all_members_are_joiners() -> None:
    requests = [founder(number, loss=Loss.EMPTY) for number in (1, 2, 3)]
    responses = responses_of(*requests)
    assert "empty all" in reason_of(decide(requests[0], responses))
    assert "empty all" not in reason_of(decide(requests[0], responses | {url_of(3): DOWN}))
    assert "empty all" not in reason_of(decide(requests[0], responses_of(requests[0])))


def test_a_cluster_that_is_still_being_founded_proves_nothing() -> None:
    joiner = Joiner(founder(4), "token")
    assert reason_of(joiner.decide({url_of(1): NO_LEADER._replace(cluster_id=0)}, 0))
    assert joiner.request.loss is Loss.NEW


def test_without_join_a_new_member_bootstraps_from_its_flags() -> None:
    assert decide(request_of(1), {url_of(2): DOWN}) is None
    assert decide(request_of(2), {url_of(1): INVITATION}) is None
    assert reason_of(decide(request_of(1, loss=Loss.EMPTY), {}))
    assert reason_of(decide(request_of(1), responses_of(request_of(2, loss=Loss.DAMAGED))))


def test_a_sole_founder_that_was_dialled_never_founds() -> None:
    joiner = Joiner(request_of(1), "token")
    assert not joiner.on_dial([], is_sole=True)  # a probe, for example
    assert joiner.on_dial([url_of(2)], is_sole=False)  # another founder, for example
    assert joiner.decide({url_of(2): DOWN}, 0) is None
    joiner.on_dial([url_of(2)], is_sole=True)
    assert "m1 has belonged to a cluster" in reason_of(joiner.decide({url_of(2): DOWN}, 0))


def test_the_known_urls_are_limited() -> None:
    joiner = Joiner(request_of(1), "token")
    assert joiner.learn(f"http://peer-{number}:2380" for number in range(2 * URLS_MAX))
    assert len(joiner.urls) == URLS_MAX
    assert not joiner.learn([url_of(2)])
