"""Decides what a process without a usable store does next. No I/O and no clock.

Any running cluster takes precedence over founding one, and silence proves nothing. With `--join`,
a cluster is founded only if every address responds as a new joiner with the same flags and the same
list of the others. Only the first of them decides, and tells the others once it is a member, so two
lists that overlap cannot become two clusters. They follow only while all founders respond, because
the one that tells them may have missed everything that the cluster has done since.
"""

from collections.abc import Collection, Iterable, Mapping

from etcdpy.base.manual import MANUAL
from etcdpy.cluster.membership.identity import derive_member_id
from etcdpy.server.healing.join_protocol import (
    NO_TOKEN,
    URLS_MAX,
    WRONG_TOKEN,
    JoinRequest,
    JoinResponse,
    Loss,
    Verdict,
)
from etcdpy.tree.stored_membership import Member

#: How long a new joiner that no longer responds still counts. DNS may omit it for a moment.
REMEMBER_S = 60
#: How many silent peers a reason names.
_NAMED_MAX = 3

UNLISTED_REMEDY = (
    "--join does not list the silent machines: if they are retired or permanently lost, keep them"
    " stopped and restart this member, which then no longer waits for them unless --initial-cluster"
    " lists them"
)
_SAVE_REMEDY = "restore a backup, or save what the disks hold with 'etcdpy salvage'"
_SILENCE_REMEDY = (
    "start them, and check that their peer URLs can be reached; only if none of them can run again,"
    f" {_SAVE_REMEDY}; see {MANUAL}/runbooks/recover-quorum.md"
)
_NO_CLUSTER_REMEDY = (
    f"{_SAVE_REMEDY}; only to give up that data and start afresh, stop all members and then empty"
    " all data directories"
)
_DISAGREEMENT_REMEDY = (
    "if that lasts, ask each of them: its /readyz says why; also check that all members can reach"
    " each other's peer URLs"
)
_TOKEN_REMEDY = (
    "all members need the same --join-token-file, which they read when they start; if you are"
    " changing the token, restart this member with the old one, and continue once it is ready"
)

#: By URL: the response, or why there is none.
Responses = Mapping[str, JoinResponse | str]


class Joiner:
    """One attempt to join. Send `request` to `urls` and to the seeds, then call `decide`."""

    def __init__(self, request: JoinRequest, cluster_token: str) -> None:
        """`cluster_token` is `--initial-cluster-token`, from which founders derive their IDs."""
        self.request = request
        self.urls: dict[str, None] = {}  # of peers, as an ordered set
        #: Why a bootstrap would fail, if it would. Silent peers may yet offer a repair instead.
        self.founding_error = ""
        self._cluster_token = cluster_token
        self._seen_s: dict[str, float] = {}  # by candidate

    def learn(self, urls: Iterable[str]) -> bool:
        """Ask these peers too from now on, and return whether any of them is new."""
        count = len(self.urls)
        for url in urls:
            if len(self.urls) < URLS_MAX and url not in self.request.peer_urls:
                self.urls[url] = None
        return len(self.urls) > count

    def on_dial(self, urls: Collection[str], *, is_sole: bool) -> bool:
        """Learn the URLs of a member that has dialled this one; return whether anything changed.

        `is_sole` means that the flags list only this member, so the other is a former peer.
        """
        loss = self.request.loss
        if urls and is_sole:
            self._rule_out_founding()
        return self.learn(urls) or self.request.loss is not loss

    def decide(self, responses: Responses, now_s: float) -> JoinResponse | None:
        """Return what to do after a round of requests. None means to bootstrap as without a repair.

        Act on None and on `Verdict.FOUND` only after listening for the peers of an earlier store.
        """
        received = [
            response for response in responses.values() if isinstance(response, JoinResponse)
        ]
        # Not every member has met the old stores, so prefer one that vouches for their writes.
        received.sort(key=lambda response: not response.is_continued)
        for verdict in (Verdict.REJECTED, Verdict.ACCEPTED):
            if chosen := _find_verdict(received, verdict):
                return chosen
        waits = [response for response in received if response.verdict is Verdict.WAIT]
        if waits:
            return self._choose_wait(waits, responses)
        joiners = {
            response.request.store_id: response.request
            for response in received
            if response.request is not None
        }
        for joiner in (self.request, *joiners.values()):
            if joiner.loss is not Loss.NEW:
                self._rule_out_founding()
                token_wait = _blame_token(responses)
                return token_wait or self._decide_after_loss(joiner, responses, now_s)
        if not self.request.seeds:
            return self._delay_bootstrap(responses)
        if founding := _find_verdict(received, Verdict.FOUND):
            return self._follow(founding, responses)
        return self._found(responses, list(joiners.values()), now_s)

    def _choose_wait(self, waits: list[JoinResponse], responses: Responses) -> JoinResponse:
        """Learn what the members that say to wait know, and return the most useful reason."""
        for wait in waits:
            for member in wait.members:
                self.learn(member.peer_urls)
        if any(wait.cluster_id for wait in waits):
            self._rule_out_founding()
        for wait in waits:
            if wait.is_final:
                return wait
        # The leader may be among those that reject the token.
        return _blame_token(responses) or waits[0]

    def _delay_bootstrap(self, responses: Responses) -> JoinResponse | None:
        """Return the reason to wait if a bootstrap would fail and a peer is silent."""
        if self.founding_error and _select_silent(responses):
            return _wait(
                f"its peers do not all respond ({_summary(responses)}), and it cannot found a"
                f" cluster, because {self.founding_error}"
            )
        return None

    def _decide_after_loss(
        self, former: JoinRequest, responses: Responses, _now_s: float, /
    ) -> JoinResponse:
        """Decide when `former` has belonged to a cluster of which no member has responded."""
        return _explain_loss(former, responses)

    def _select_listed(self, responses: Responses) -> Responses:
        """Return the responses from the addresses that `--join` lists or resolves to."""
        seeds = self.request.seeds
        return {
            url: response
            for url, response in responses.items()
            if url in seeds or url not in self.urls
        }

    def _rule_out_founding(self) -> None:
        """Remember that a cluster exists, in case its members fall silent."""
        if self.request.loss is Loss.NEW:
            self.request = self.request._replace(loss=Loss.EMPTY)

    def _follow(self, founding: JoinResponse, responses: Responses) -> JoinResponse:
        """Return `founding` if no other founder can have been part of a running cluster."""
        others = [
            founder.peer_urls[0] for founder in founding.members if founder.id != founding.member_id
        ]
        self.learn(others)  # DNS may omit them
        from_founders = {url: responses.get(url, "not asked yet") for url in others}
        if silent := _select_silent(from_founders):
            return _wait_for_founders(silent)
        return founding

    def _found(
        self, responses: Responses, joiners: list[JoinRequest], now_s: float
    ) -> JoinResponse:
        self._seen_s = {
            url: seen_s for url, seen_s in self._seen_s.items() if now_s - seen_s < REMEMBER_S
        }
        self._seen_s |= {joiner.peer_urls[0]: now_s for joiner in joiners}
        self.request = self.request._replace(candidates=tuple(sorted(self._seen_s)[:URLS_MAX]))
        if silent := _select_silent(responses):
            # A machine that rejects the token is running, perhaps in a cluster that serves.
            if self._select_listed(silent) or _blame_token(silent):
                return _wait_for_founders(responses)
            return _wait(
                "founding a cluster needs a response from each machine that may have data"
                f" ({_summary(responses)}); start them, and check that their peer URLs can be"
                f" reached; {UNLISTED_REMEDY}"
            )
        joiners.sort(key=lambda joiner: joiner.peer_urls)
        if obstacle := _find_obstacle(self.request, joiners):
            return _wait(obstacle)
        founders = [
            Member(derive_member_id(joiner.peer_urls, self._cluster_token), joiner.peer_urls)
            for joiner in joiners[: self.request.size]
        ]
        return JoinResponse(Verdict.FOUND, member_id=founders[0].id, members=tuple(founders))


def _find_verdict(received: list[JoinResponse], verdict: Verdict) -> JoinResponse | None:
    """Return the first response with this verdict, if any."""
    for response in received:
        if response.verdict is verdict:
            return response
    return None


def _find_obstacle(own: JoinRequest, joiners: list[JoinRequest]) -> str:
    """Return why `own` must not found a cluster with the sorted `joiners`, or ""."""
    for other in joiners:
        if (other.seeds, other.size) != (own.seeds, own.size):
            return f"{other.name} has another --join or --cluster-size; give all the same values"
    urls = [url for joiner in joiners for url in joiner.peer_urls]
    if len(urls) != len(set(urls)):
        return "two members have the same --initial-advertise-peer-urls; give each its own"
    # A single URL that no member advertises is a DNS name, which may not list them all yet.
    is_listed = len(own.seeds) > 1 or set(own.seeds) <= set(urls)
    needed_count = 1 if is_listed else own.size
    if len(joiners) < needed_count:
        return (
            f"founding a cluster needs {own.size} members, and {len(joiners)} were found; start the"
            " others, and check that the name in --join resolves to all of them"
        )
    candidates = tuple(joiner.peer_urls[0] for joiner in joiners)
    disagreeing = [joiner for joiner in (*joiners, own) if joiner.candidates != candidates]
    if disagreeing:
        names = dict.fromkeys(joiner.name for joiner in disagreeing)  # each name once, in order
        return (
            f"the members have not all found each other yet; it waits for {', '.join(names)};"
            f" {_DISAGREEMENT_REMEDY}"
        )
    if joiners[0].store_id == own.store_id:
        return ""
    return f"{joiners[0].name} founds the cluster; if that lasts, its /readyz says why"


def _blame_token(responses: Responses) -> JoinResponse | None:
    """Return the reason to wait if a peer runs, but with another token."""
    silent = _select_silent(responses)
    rejections = {
        url: error for url, error in silent.items() if WRONG_TOKEN in error or NO_TOKEN in error
    }
    if not rejections:
        return None
    return _wait(f"its peers have another join token ({_summary(rejections)}); {_TOKEN_REMEDY}")


def _explain_loss(former: JoinRequest, responses: Responses) -> JoinResponse:
    """Suggest giving up the data only if all peers are joiners. A silent one may be serving."""
    reason = f"{former.name} has belonged to a cluster, none of whose members"
    if len(list_joiners(responses)) > 1:
        return _wait(f"{reason} has a usable store; {_NO_CLUSTER_REMEDY}")
    return _wait(f"{reason} responds ({_summary(responses)}); {_SILENCE_REMEDY}")


def list_joiners(responses: Responses) -> list[JoinRequest]:
    """Return the processes that have responded, or none unless a joiner is at every URL."""
    joiners: dict[bytes, JoinRequest] = {}  # by store, because one process can have several URLs
    for response in responses.values():
        if not isinstance(response, JoinResponse) or response.request is None:
            return []
        joiners[response.request.store_id] = response.request
    return list(joiners.values())


def _wait(reason: str) -> JoinResponse:
    return JoinResponse(Verdict.WAIT, reason)


def _wait_for_founders(responses: Responses) -> JoinResponse:
    return _wait(
        f"founding a cluster needs all listed members ({_summary(responses)}); start them with the"
        " same --join and join token, and check that their peer URLs can be reached"
    )


def _select_silent(responses: Responses) -> dict[str, str]:
    return {url: response for url, response in responses.items() if isinstance(response, str)}


def _summary(responses: Responses) -> str:
    errors = [f"{url}: {error}" for url, error in _select_silent(responses).items()]
    if len(errors) > _NAMED_MAX:
        errors[_NAMED_MAX:] = [f"and {len(errors) - _NAMED_MAX} more"]
    return "; ".join(errors) or "it knows of no other member"
