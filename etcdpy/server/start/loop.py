"""The loop of a member's start: gather the evidence, call `decide`, and act on its verdict.

Disk I/O blocks the event loop, on which nothing else runs yet. No store is written until all
settings and all responses from peers have been validated.
"""

import logging
from contextlib import suppress
from typing import TYPE_CHECKING

from etcdpy.base.errors import ConfigError, FatalError, RemovedError, RolledBackError
from etcdpy.cluster.membership.journal import Action
from etcdpy.http.sockets.listeners import rejecting_connections
from etcdpy.server.bootstrap import bootstrap
from etcdpy.server.bootstrap.bootstrap import Identity, InitialState
from etcdpy.server.bootstrap.initial_cluster import NewCluster, discover, plan_bootstrap
from etcdpy.server.healing.join_protocol import Loss
from etcdpy.server.settings.backup_url import find_founding_error
from etcdpy.server.settings.config import Config
from etcdpy.server.start import directory, flags
from etcdpy.server.start.decision import decide
from etcdpy.server.start.directory import Need
from etcdpy.server.start.evidence import (
    Decision,
    Evidence,
    Exit,
    Force,
    Found,
    Join,
    Restore,
    Resume,
    Step,
    Store,
    Wait,
)
from etcdpy.server.start.site import Site
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.markers.peer_records import AdmissionState
from etcdpy.store.markers.quarantine_marker import find_quarantine
from etcdpy.store.repair import set_aside

if TYPE_CHECKING:
    from etcdpy.server.start.backup import BackupSource

log = logging.getLogger("etcdpy.etcdserver")


class Starter:
    """One start of a member."""

    def __init__(self, config: Config, site: Site, need: Need | None = None) -> None:
        """`need` is why the existing store must not be used. Raises: ConfigError."""
        self._config = config
        self._settings = flags.read_settings(config)
        self._site = site
        self._layout = directory.layout_of(config)
        self._need = None if need is None or need.keeps_store else need
        self._data_dir: DataDir | None = None  # while it is open
        self._loaded: InitialState | None = None  # the store in `_data_dir`, once it is loaded
        self._actions: tuple[tuple[Action, str], ...] = ()  # for the member's journal
        self._backup: BackupSource | None = None
        if self._settings.heeds_backup:
            from etcdpy.server.start import backup  # noqa: PLC0415 - optional

            self._backup = backup.BackupSource(config)

    async def run(self) -> InitialState:
        """Return the state of a usable store, which may still need its admission.

        Without repairs, any damage that loading finds is an error.

        Raises: RemovedError if an operator has removed the member; ConfigError; FatalError.
        """
        if self._backup is not None:
            self._backup.discard_interrupted_restore()
        while True:
            try:
                start = await self._attempt()
            except RemovedError:
                raise
            except (ConfigError, FatalError) as error:
                loaded = self._loaded
                self._close()
                if not self._settings.repairs_itself:
                    raise
                self._need = directory.find_need(self._config, self._site.files, error, loaded)
                if self._need is None:
                    raise
            else:
                if start is not None:
                    return start._replace(actions=self._actions + start.actions)

    async def _attempt(self) -> InitialState | None:
        """Return the member's state, or None if the start must begin again."""
        need = self._need = self._need or self._inspect()
        if need is None:
            return await self._resume()
        evidence = Evidence(
            request=directory.describe(self._config, self._site.files, need),
            obstacle=need.obstacle,
            backup_url_error=find_founding_error(self._config.backup_url),
        )
        decision = decide(self._settings, evidence)
        store_id = b""
        if isinstance(decision, Wait) and decision.step is not Step.READ_FLAGS:
            from etcdpy.server.start.waiting import WaitingRoom  # noqa: PLC0415 - optional

            self._close()  # a repair or a restore replaces the files
            room = WaitingRoom(self._config, self._settings, self._site, self._backup)
            decision, evidence, store_id = await room.wait(evidence, need.peer_urls)
            self._need = need._replace(loss=evidence.request.loss)
        if isinstance(decision, Wait) and decision.step is Step.READ_FLAGS:
            if not self._open().is_fresh:  # another process has filled it during the wait
                return await self._resume()
            decision = decide(self._settings, await self._add_listed(evidence))
        return await self._act(decision, store_id)

    def _inspect(self) -> Need | None:
        """Return why the directory has no usable store, or None if it has a store to load."""
        files = self._site.files
        try:
            if set_aside.is_unfinished(files, self._layout):
                return Need(Loss.DAMAGED)
        except FatalError:
            with suppress(FatalError):
                self._open()  # if the directory is unsuitable, its ConfigError has the remedy
            raise
        if not self._open().is_fresh:
            return None
        return Need(Loss.EMPTY if directory.shows_cluster(files, self._layout) else Loss.NEW)

    async def _add_listed(self, evidence: Evidence) -> Evidence:
        look_up = flags.look_up_existing if self._settings.is_added else flags.look_up_new
        # New members ask each other whether the cluster already exists. Reject those requests
        # meanwhile, so that they do not wait for each other.
        with rejecting_connections(self._site.peers):
            return evidence._replace(listed=await look_up(self._config, self._site.tls.dialing))

    async def _act(self, decision: Decision, store_id: bytes = b"") -> InitialState | None:
        """`store_id` is the one that the peers expect of a new store, if they expect any."""
        match decision:
            case Exit(error):
                raise error
            case Found() | Join():
                return await self._create(decision, store_id)
            case Restore(is_unconfirmed):
                await self._restore(is_unconfirmed=is_unconfirmed)
            case Wait(reason, Step.ASK_FOR_REPLACEMENT):
                directory.log_repair(reason)
                self._need = Need(Loss.EMPTY)
            case Wait(_, Step.INSPECT):
                log.warning("a store has appeared in %s; starting with it", self._layout.path)
                self._need = None
            case Wait(_, Step.FORGET_ID) if self._need is not None:
                self._need = self._need._replace(former_id=0)
            case _:
                raise AssertionError(decision)
        return None

    async def _resume(self) -> InitialState:
        data_dir = self._open()
        is_chosen = directory.is_chosen(self._config, self._site.files)
        start = await self._site.load(data_dir, is_chosen=is_chosen)
        start = self._loaded = await self._force_if_ordered(start)
        bootstrap.log_start(self._config, start)
        quarantine = find_quarantine(start.data_dir) if self._settings.repairs_itself else None
        if quarantine is not None and quarantine.is_rolled_back:
            raise RolledBackError(quarantine.evidence)
        return start

    async def _force_if_ordered(self, start: InitialState) -> InitialState:
        records = start.bindings.records
        store = Store(records.had_force_flag, records.admission is AdmissionState.WAITING)
        decision = decide(self._settings, Evidence(store))
        if isinstance(decision, Wait):
            from etcdpy.server.start import former_peers  # noqa: PLC0415 - optional

            url = await former_peers.find_continuing_url(start, self._site.tls.dialing)
            decision = decide(self._settings, Evidence(store._replace(continuing_url=url)))
        if isinstance(decision, Force):
            return bootstrap.force(self._config, start)
        assert isinstance(decision, Resume)
        if decision.warning:
            log.warning("%s", decision.warning)
        bootstrap.record_force_flag(start, is_set=self._settings.has_force_flag)
        return start

    async def _create(self, decision: Found | Join, store_id: bytes) -> InitialState:
        config = self._config
        data_dir = self._open()
        if not data_dir.is_fresh:  # another process has filled it during the wait
            return await self._resume()
        if store_id:
            data_dir.plan_store_id(store_id)
        if isinstance(decision, Join):
            identity = Identity(decision.member_id, decision.cluster_id, is_joiner=True)
            start = bootstrap.create_joiner(config, data_dir, identity, decision.members)
        else:
            members = tuple(sorted(decision.members, key=lambda member: member.id))
            plan = NewCluster(decision.member_id, members)
            if config.discovery:  # this comes last, because a member can register only once
                with rejecting_connections(self._site.peers):
                    plan = await discover(config, plan)
            start = bootstrap.create_founder(config, data_dir, plan)
        bootstrap.log_start(config, start)
        return start

    async def _restore(self, *, is_unconfirmed: bool) -> None:
        assert self._backup is not None
        if not self._settings.has_join:
            await plan_bootstrap(self._config)  # flags that could found no cluster restore none
        if detail := await self._backup.restore(self._site, is_unconfirmed=is_unconfirmed):
            self._actions = ((Action.RESTORE, detail),)
            self._need = None

    def _open(self) -> DataDir:
        if self._data_dir is None:
            self._data_dir = self._site.open()
        return self._data_dir

    def _close(self) -> None:
        if self._loaded is not None:
            self._loaded.storage.close()
            self._loaded = None
        if self._data_dir is not None:
            self._site.close(self._data_dir)
            self._data_dir = None
