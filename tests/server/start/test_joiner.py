"""What a joiner remembers from one round to the next, and how that changes its decision."""

from etcdpy.server.healing.join_protocol import URLS_MAX, JoinResponse, Loss, Verdict
from etcdpy.server.settings.config import Config
from etcdpy.server.start.decision import decide
from etcdpy.server.start.evidence import Evidence, Found, Wait
from etcdpy.server.start.joiner import REMEMBER_S, Joiner
from etcdpy.server.start.site import Site
from etcdpy.store.disk.files import OsFiles
from tests.server.healing.views import CLUSTER_ID, VOTERS, request_of, url_of
from tests.server.start.situations import (
    ALL_NEW,
    DNS_NAME,
    DOWN,
    INVITATION,
    JOIN,
    REPAIR,
    RESTORING,
    URLS,
    empty,
    founder,
    responses_of,
)

NO_LEADER = JoinResponse(Verdict.WAIT, "no leader", cluster_id=CLUSTER_ID, members=VOTERS)


class Rounds:
    def __init__(self, settings, request):
        config = Config(name=request.name, initial_advertise_peer_urls=request.peer_urls)
        self.settings = settings
        self.joiner = Joiner(config, settings, Site(OsFiles(), None, None, None, None), request)
        self.joiner.request = request

    def decide(self, responses, now_s=0):
        evidence = Evidence(responses=responses, has_listened=True)
        return decide(self.settings, self.joiner.absorb(evidence, now_s))


def test_a_silent_member_prevents_the_founding():
    two = [founder(number, candidates=URLS[:2]) for number in (1, 2)]
    reason = Rounds(JOIN, two[0]).decide(responses_of(*two) | {url_of(3): DOWN}).reason
    assert f"needs all listed members ({url_of(3)}: {DOWN}); start them" in reason


def test_a_founder_says_how_to_stop_waiting_for_a_retired_machine():
    for seeds in (URLS, DNS_NAME):
        requests = [founder(number, seeds=seeds) for number in (1, 2, 3)]
        rounds = Rounds(JOIN, requests[0])
        responses = responses_of(*requests) | {url_of(4): DOWN}
        rounds.joiner.on_dial((url_of(4),))
        assert "keep them stopped and restart this member" in rounds.decide(responses).reason
        # A restart does not help while a listed member is silent too.
        assert "restart" not in rounds.decide(responses | {url_of(3): DOWN}).reason


def test_a_member_that_dns_omits_still_counts_for_a_while():
    three = [founder(number, seeds=DNS_NAME) for number in (1, 2, 3)]
    rounds = Rounds(JOIN, three[0])
    assert rounds.decide(responses_of(*three, founder(4, seeds=DNS_NAME)), 0).reason
    assert rounds.decide(responses_of(*three), REMEMBER_S - 1).reason
    assert isinstance(rounds.decide(responses_of(*three), REMEMBER_S), Found)


def test_a_joiner_consents_to_no_restore_while_a_machine_that_it_knows_is_silent():
    rounds = Rounds(RESTORING, empty(2, candidates=()))
    rounds.decide(responses_of(*ALL_NEW) | {url_of(4): DOWN})
    assert rounds.joiner.request.candidates == ()
    rounds.decide(responses_of(*ALL_NEW))
    assert rounds.joiner.request.candidates == URLS


def test_an_invitation_is_followed_only_while_all_founders_respond():
    """Member 3 may have run a cluster with this one's earlier store, which member 2 has missed."""
    rounds = Rounds(JOIN, founder(1))
    responses = {url_of(2): INVITATION}
    assert f"{url_of(3)}: not asked yet" in rounds.decide(responses).reason
    assert url_of(3) in rounds.joiner.urls
    assert rounds.decide(responses | responses_of(founder(3))) == Found(1, VOTERS)


def test_a_joiner_that_has_reached_its_cluster_never_founds_one():
    for rounds in (Rounds(REPAIR, request_of(1)), Rounds(JOIN, founder(1))):
        assert rounds.decide({url_of(2): NO_LEADER}) == Wait("no leader")
        assert [*rounds.joiner.urls] == [url_of(2), url_of(3)]
        assert "m1 has belonged to a cluster" in rounds.decide({url_of(2): DOWN}).reason


def test_a_cluster_that_is_still_being_founded_proves_nothing():
    rounds = Rounds(JOIN, founder(4))
    assert rounds.decide({url_of(1): NO_LEADER._replace(cluster_id=0)}).reason
    assert rounds.joiner.request.loss is Loss.NEW


def test_a_sole_founder_that_was_dialled_never_founds():
    rounds = Rounds(REPAIR._replace(is_sole=True), request_of(1))
    assert not rounds.joiner.on_dial(())  # a probe, for example
    assert rounds.joiner.on_dial((url_of(2),))
    assert "m1 has belonged to a cluster" in rounds.decide({url_of(2): DOWN}).reason


def test_the_known_urls_are_limited():
    joiner = Rounds(REPAIR, request_of(1)).joiner
    assert joiner.on_dial(tuple(f"http://peer-{number}:2380" for number in range(2 * URLS_MAX)))
    assert len(joiner.urls) == URLS_MAX
    assert not joiner.on_dial((url_of(2),))
