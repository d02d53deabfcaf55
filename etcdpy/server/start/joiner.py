"""Sends the join request of a member without a usable store, and remembers what it learns."""

import asyncio
from collections.abc import Collection, Iterable
from functools import partial

from etcdpy.base.errors import PeerError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.loops import running_loop
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.cluster.peers.proofs import public_part
from etcdpy.http.exchange import Exchange
from etcdpy.server.credentials.secret_files import reread_root_password
from etcdpy.server.healing.join_client import (
    Credentials,
    expand,
    fetch_response,
    read_incoming,
    send_response,
)
from etcdpy.server.healing.join_password import PasswordProver
from etcdpy.server.healing.join_protocol import (
    STORE_ID_BYTES,
    UNTRUSTED,
    URLS_MAX,
    JoinRequest,
    JoinResponse,
    Loss,
    Verdict,
)
from etcdpy.server.settings.config import Config
from etcdpy.server.start import directory, flags
from etcdpy.server.start.decision import is_candidate, knows_of_cluster
from etcdpy.server.start.evidence import Evidence, Responses, Settings
from etcdpy.server.start.responses import list_joiners, list_received
from etcdpy.server.start.site import Site

#: How long a candidate that no longer responds still counts. DNS may omit it for a moment.
REMEMBER_S = 60


class Joiner:
    """One attempt to join, under one new store ID."""

    def __init__(
        self,
        config: Config,
        settings: Settings,
        site: Site,
        request: JoinRequest,
        known_urls: Iterable[str] = (),
    ) -> None:
        """Raises: ConfigError if the join token cannot be read."""
        self._settings = settings
        self._files = site.files
        self._layout = directory.layout_of(config)
        self._credentials = Credentials.of(config)
        self._prover = PasswordProver(site.root_password, partial(reread_root_password, config))
        self._seen_s: dict[str, float] = {}  # by candidate
        self._has_asked = False
        self.request = request._replace(store_id=site.files.random_bytes(STORE_ID_BYTES))
        self.urls: dict[str, None] = {}  # of the peers to ask beside --join, as an ordered set
        self._learn(known_urls)
        for urls in flags.read_initial_cluster(config).values():
            self._learn(urls)

    async def ask(self, client: PeerClient, evidence: Evidence) -> Evidence:
        """Send the request to all known peers, and return `evidence` with their responses."""
        self._has_asked = True
        responses = await self._ask_all(client)
        return self.absorb(evidence._replace(responses=responses), running_loop().time())

    def absorb(self, evidence: Evidence, now_s: float) -> Evidence:
        """Remember what a round's responses reveal, and return `evidence` with the new request."""
        evidence = evidence._replace(request=self.request)
        for response in list_received(evidence.responses):
            if response.verdict is Verdict.WAIT:
                self._learn(url for member in response.members for url in member.peer_urls)
            elif response.verdict is Verdict.FOUND and self._settings.has_join:
                # DNS may omit the other founders.
                others = [member for member in response.members if member.id != response.member_id]
                self._learn(member.peer_urls[0] for member in others)
        self._note_cluster(evidence)
        if is_candidate(self._settings, evidence):
            self._note_candidates(list_joiners(evidence.responses), now_s)
        unlisted_urls = self.urls.keys() - set(self.request.seeds)
        return evidence._replace(request=self.request, unlisted_urls=unlisted_urls)

    def on_dial(self, urls: tuple[str, ...]) -> bool:
        """Ask a member that has dialled this one too, and return whether anything has changed."""
        before = self.request.loss, len(self.urls)
        self._learn(urls)
        self._note_cluster(Evidence(request=self.request, diallers=urls))
        return (self.request.loss, len(self.urls)) != before

    async def prepare_next_round(self, evidence: Evidence) -> None:
        """Record a known cluster on the disk, and add the proofs that members have asked for.

        Raises: FatalError on a disk error.
        """
        if self.request.loss is Loss.EMPTY:
            directory.remember(self._files, self._layout)
        salts = [salt for response in list_received(evidence.responses) for salt in response.salts]
        proofs = await self._prover.prove(self.request, salts)
        self.request = self.request._replace(password_proofs=proofs)

    def choose_store_id(self, acceptance: JoinResponse | None) -> bytes:
        """Return the new store's ID. Any process may have read the one in the request."""
        request = self.request
        if acceptance is None or acceptance.is_vacant:
            shown = public_part(request.store_id)
            return shown + self._files.random_bytes(STORE_ID_BYTES - len(shown))
        return self._prover.find_store_id(request, acceptance.proven_salt) or request.store_id

    async def serve(self, exchange: Exchange) -> None:
        """Respond to another joiner, or to a leader that confirms this one's request."""
        incoming = await read_incoming(exchange, self._credentials)
        if incoming is None:
            return
        response = JoinResponse(Verdict.JOINER, request=self.request)
        if self.request.seeds and incoming.request and not incoming.is_trusted:
            response = JoinResponse(Verdict.WAIT, UNTRUSTED, is_final=True)
        # A leader that fetched this joiner's request would act on it, so withhold it until `ask`.
        if not incoming.request and not self._has_asked:
            response = JoinResponse(Verdict.WAIT, "it is not ready to join; its /readyz says why")
        send_response(exchange, incoming, response, self._credentials)

    def _learn(self, urls: Iterable[str]) -> None:
        for url in urls:
            if len(self.urls) < URLS_MAX and url not in self.request.peer_urls:
                self.urls[url] = None

    def _note_cluster(self, evidence: Evidence) -> None:
        """Remember that a cluster exists, in case its members fall silent."""
        if self.request.loss is Loss.NEW and knows_of_cluster(self._settings, evidence):
            self.request = self.request._replace(loss=Loss.EMPTY)

    def _note_candidates(self, joiners: Collection[JoinRequest], now_s: float) -> None:
        self._seen_s = {
            url: seen_s for url, seen_s in self._seen_s.items() if now_s - seen_s < REMEMBER_S
        }
        self._seen_s |= {joiner.peer_urls[0]: now_s for joiner in joiners}
        self.request = self.request._replace(candidates=tuple(sorted(self._seen_s)[:URLS_MAX]))

    async def _ask_all(self, client: PeerClient) -> Responses:
        seeds = self.request.seeds
        names = dict.fromkeys((*seeds, *self.urls), "")
        errors: dict[str, JoinResponse | str] = {}
        if len(seeds) == 1 and not seeds[0].startswith("unix"):
            del names[seeds[0]]
            try:
                names |= await expand(seeds[0])
            except OSError as error:
                errors[seeds[0]] = reason_of(error)
        asking = (self._ask(client, url, name) for url, name in names.items())
        return errors | dict(zip(names, await asyncio.gather(*asking), strict=True))

    async def _ask(self, client: PeerClient, url: str, server_name: str) -> JoinResponse | str:
        try:
            return await fetch_response(client, url, self._credentials, self.request, server_name)
        except PeerError as error:
            return str(error)
