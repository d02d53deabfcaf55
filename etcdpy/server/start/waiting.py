"""Repeats the decision of a member without a store, and serves its ports meanwhile."""

import asyncio
import logging
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from etcdpy.base.log_thinning import LogThinner
from etcdpy.base.loops import running_loop, sleep
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.server.bootstrap.initial_cluster import plan_bootstrap
from etcdpy.server.healing.join_client import Credentials, report_cluster
from etcdpy.server.healing.listening import serving
from etcdpy.server.healing.waiting_server import Waiting
from etcdpy.server.settings.backup_url import find_founding_error
from etcdpy.server.settings.config import Config
from etcdpy.server.start import directory, flags, founding
from etcdpy.server.start.decision import decide
from etcdpy.server.start.evidence import (
    Decision,
    Evidence,
    Found,
    Join,
    Restore,
    Settings,
    Step,
    Wait,
)
from etcdpy.server.start.joiner import Joiner
from etcdpy.server.start.site import Site
from etcdpy.store.repair.set_aside import read_store_id

if TYPE_CHECKING:
    from etcdpy.server.start.backup import BackupSource

log = logging.getLogger("etcdpy.etcdserver")

#: The pause between rounds grows from the first value to the second.
RETRY_MIN_S = 0.05
RETRY_MAX_S = 1.0


class Outcome(NamedTuple):
    """How a wait has ended."""

    decision: Decision
    evidence: Evidence
    store_id: bytes = b""  # the one that the peers expect of a new store, if they expect any


class WaitingRoom:
    """One wait. A member that repairs itself is a joiner during it."""

    def __init__(
        self, config: Config, settings: Settings, site: Site, backup: BackupSource | None
    ) -> None:
        self._config = config
        self._settings = settings
        self._site = site
        self._backup = backup
        self._layout = directory.layout_of(config)
        self._old_store_id = read_store_id(site.files, self._layout)
        self._joiner: Joiner | None = None
        self._listed_urls: list[str] = []  # of the other initial members, if there is no joiner
        self._diallers: tuple[str, ...] = ()
        self._has_new_dialler = False  # since the current round began
        self._has_news = asyncio.Event()  # ends a pause
        self._thinner = LogThinner()
        self._waiting = Waiting("the member looks for its cluster", self._on_dial)

    async def wait(self, evidence: Evidence, known_urls: Iterable[str]) -> Outcome:
        """Return the first decision that needs more than a pause.

        The directory must be closed. It is fresh after `Found`, `Join` and `Restore`.
        `known_urls` are the peers in the member's old data.

        Raises: ConfigError; FatalError.
        """
        config = self._config
        site = self._site
        decision = decide(self._settings, evidence)
        if isinstance(decision, Wait) and decision.step is Step.AWAIT_OPERATOR:
            with site.lock():
                await self._await_operator(decision.reason, evidence.request.cluster_id)
        if self._settings.repairs_itself:
            self._joiner = Joiner(config, self._settings, site, evidence.request, known_urls)
            self._waiting.serve_join = self._joiner.serve
        else:
            plan = await plan_bootstrap(config)
            self._listed_urls = flags.list_other_urls(config.name, plan.initial_members)
        with site.lock():
            async with (
                PeerClient(site.tls.dialing) as client,
                serving(self._waiting, site.clients, site.peers, site.tls),
            ):
                await self._await_room(evidence)
                decision, evidence = await self._repeat(client, evidence)
            if self._joiner is None or not isinstance(decision, (Found, Join, Restore)):
                return Outcome(decision, evidence)
            acceptance = decision.acceptance if isinstance(decision, Join) else None
            directory.clear(site.files, self._layout, evidence.request, acceptance)
        return Outcome(decision, evidence, self._joiner.choose_store_id(acceptance))

    async def _await_operator(self, reason: str, cluster_id: int) -> None:
        """Serve only probes and joiners, until the process or the embedded member is stopped."""
        config = self._config
        site = self._site
        log.error("%s", reason)
        self._waiting.report(reason)
        credentials = Credentials.of(config)
        self._waiting.serve_join = partial(report_cluster, config.name, cluster_id, credentials)
        async with serving(self._waiting, site.clients, site.peers, site.tls):
            await running_loop().create_future()

    async def _await_room(self, evidence: Evidence) -> None:
        """Hold a joiner's first request back while the disk is full."""
        while self._joiner and (path := directory.find_full_disk(self._site.files, self._layout)):
            decision = decide(self._settings, evidence._replace(full_disk=path))
            assert isinstance(decision, Wait)
            self._explain(decision.reason, is_quiet=False)
            await sleep(RETRY_MAX_S)

    async def _repeat(self, client: PeerClient, evidence: Evidence) -> tuple[Decision, Evidence]:
        loop = running_loop()
        joiner = self._joiner
        knows_peers = bool(joiner.urls if joiner else self._listed_urls)
        must_listen = founding.listens_before_store(self._settings, knows_peers=knows_peers)
        listened_s = loop.time() + (self._site.listen_s if must_listen else 0.0)
        delay_s = RETRY_MIN_S
        while True:
            evidence = await self._gather(client, evidence, listened_s)
            decision = decide(self._settings, evidence)
            if not isinstance(decision, Wait):
                return decision, evidence
            if decision.step not in (Step.PAUSE, Step.LIST_BACKUP):
                return decision, evidence
            if decision.step is Step.LIST_BACKUP and self._backup is not None:
                self._backup.begin_listing(self._has_news.set)
            # Members that start together wait for a moment, which needs no warning.
            is_routine = delay_s < RETRY_MAX_S
            if joiner is not None:
                await joiner.prepare_next_round(evidence)
            elif not is_routine and await flags.fetch_started_ids(client, self._listed_urls):
                evidence = evidence._replace(is_cluster_running=True)
                continue
            if decision.reason:
                self._explain(decision.reason, is_quiet=is_routine)
            with suppress(TimeoutError):
                async with asyncio.timeout(delay_s):
                    await self._has_news.wait()
            delay_s = min(2 * delay_s, RETRY_MAX_S)

    async def _gather(self, client: PeerClient, evidence: Evidence, listened_s: float) -> Evidence:
        """Return the evidence of a new round."""
        self._has_news.clear()
        self._has_new_dialler = False
        has_waited = running_loop().time() >= listened_s
        if self._joiner is not None:
            evidence = await self._joiner.ask(client, evidence)
        if self._backup is not None:
            evidence = evidence._replace(backup=self._backup.describe())
        files = self._site.files
        return evidence._replace(
            has_new_store=directory.has_other_store(files, self._layout, self._old_store_id),
            diallers=self._diallers,
            has_listened=has_waited and not self._has_new_dialler,
            backup_url_error=find_founding_error(self._config.backup_url),
        )

    def _on_dial(self, urls: tuple[str, ...]) -> None:
        if self._joiner is None:
            is_new = bool(urls) and not self._diallers
        else:
            is_new = self._joiner.on_dial(urls)
        self._diallers = self._diallers or urls
        if is_new:
            self._has_new_dialler = True
            self._has_news.set()

    def _explain(self, reason: str, *, is_quiet: bool) -> None:
        """Show on `/readyz` what the member waits for, and log it unless `is_quiet`."""
        activity = "waits to join its cluster" if self._joiner else "creates no cluster"
        self._waiting.report(f"the member {activity}: {reason}")
        if not is_quiet and self._thinner.is_due(running_loop().time(), reason):
            log.warning("%s", self._waiting.condition.refusal)
