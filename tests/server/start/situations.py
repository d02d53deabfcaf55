"""Settings and evidence from which the tests of the start build their cases."""

from etcdpy.server.healing.join_protocol import JoinResponse, Loss, Verdict
from etcdpy.server.settings.flags.healing import IfEmpty
from etcdpy.server.start.evidence import (
    Backup,
    Evidence,
    Listed,
    Settings,
    Step,
    Wait,
)
from tests.server.healing.views import CLUSTER_ID, VOTERS, request_of, url_of

URLS = (url_of(1), url_of(2), url_of(3))
DNS_NAME = ("http://etcd:2380",)
DOWN = "connection refused"

PLAIN = Settings()
SOLE = Settings(is_sole=True)
ADDED = Settings(is_added=True)
FORCE = Settings(has_force_flag=True)
REPAIR = Settings(repairs_itself=True)
JOIN = Settings(repairs_itself=True, has_join=True)

NO_BACKUP = Backup("/b", is_checked=True, is_current=True)
BACKUP = NO_BACKUP._replace(exists=True)
UNREADABLE = NO_BACKUP._replace(problem="cannot check")
LISTED = Listed(1, VOTERS, cluster_id=CLUSTER_ID)
HAS_RUN = LISTED._replace(has_run=True)

NO_LEADER = JoinResponse(Verdict.WAIT, "no leader", cluster_id=CLUSTER_ID)
FINAL = NO_LEADER._replace(reason="from the leader", is_final=True)
INVITATION = JoinResponse(Verdict.FOUND, member_id=1, members=VOTERS)
ACCEPTED = JoinResponse(Verdict.ACCEPTED, member_id=1, cluster_id=CLUSTER_ID, members=VOTERS)
VOUCHING = ACCEPTED._replace(is_continued=True)
REJECTED = JoinResponse(Verdict.REJECTED, "removed")


def backed_up(settings, if_empty="wait"):
    return settings._replace(has_backup_url=True, if_empty=IfEmpty(if_empty))


def repairing(settings):
    return settings._replace(repairs_itself=True)


def founder(number, **fields):
    return request_of(number, **{"size": 3, "seeds": URLS, "candidates": URLS} | fields)


def empty(number, **fields):
    return founder(number, loss=Loss.EMPTY, **fields)


def responses_of(*requests):
    return {one.peer_urls[0]: JoinResponse(Verdict.JOINER, request=one) for one in requests}


def seen(*responses, request=None, **fields):
    """Return the evidence of member 1, which has listened. Members 2, 3 and so on respond."""
    by_url = {url_of(number): response for number, response in enumerate(responses, 2)}
    evidence = Evidence(request=request or request_of(1), responses=by_url, has_listened=True)
    return evidence._replace(**fields)


def among(own, *others, silent=None, **fields):
    """Return the evidence of a joiner that has heard from itself and from `others`."""
    responses = responses_of(own, *others) | (silent or {})
    return seen(request=own, responses=responses, **fields)


def lost(loss, **fields):
    return request_of(1, loss=loss, **fields)


ALL_NEW = [founder(number) for number in (1, 2, 3)]
ALL_EMPTY = [empty(number) for number in (1, 2, 3)]
SECOND = [founder(number) for number in (2, 1, 3)]
RETIRED = {"silent": {url_of(4): DOWN}, "unlisted_urls": [url_of(4)]}
RESTORING = backed_up(JOIN, "restore")
READ_FLAGS = Wait(step=Step.READ_FLAGS)
