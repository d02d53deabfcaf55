"""Lists and restores the backup of a member without data. It proves that a cluster has run."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from math import inf

from etcdpy.base.condition import State
from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.loops import running_loop, to_thread
from etcdpy.base.tasks import spawn
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.envelope import read_key_file
from etcdpy.server.backup.opening import open_target
from etcdpy.server.backup.shipping.worker import Worker
from etcdpy.server.bootstrap.admission_state import abandon
from etcdpy.server.bootstrap.initial_cluster import NewCluster, derive_members
from etcdpy.server.healing.listening import serving
from etcdpy.server.healing.waiting_server import Waiting
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.flags.healing import IfEmpty
from etcdpy.server.start.evidence import Backup
from etcdpy.server.start.site import Site
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles, fatal_on_os_error
from etcdpy.store.markers.peer_records import AdmissionState, Records, write_records

log = logging.getLogger("etcdpy.etcdserver")

#: How long a listing of the backup counts.
CHECK_INTERVAL_S = 5.0
#: The pause after a failed restore, which may have downloaded the whole backup.
RETRY_S = 60.0


def open_archive(config: Config) -> Archive:
    """Check the URL and read the key, without contacting the target. Raises: ConfigError."""
    key = read_key_file(config.backup_key_file) if config.backup_key_file else None
    return Archive(open_target(config.backup_url), key)


class BackupSource:
    """The target of `--backup-url`, during a start. Use it on one loop."""

    def __init__(self, config: Config) -> None:
        """Raises: ConfigError."""
        self._config = config
        self._archive = open_archive(config)
        self._listing: asyncio.Task[None] | None = None
        self._on_listed: Callable[[], None] = lambda: None
        self._found = Backup(self._archive.target.url)
        self._expiry_s = -inf  # when `_found` becomes outdated

    def describe(self) -> Backup:
        """Return the result of the latest listing or restore."""
        return self._found._replace(is_current=running_loop().time() < self._expiry_s)

    def begin_listing(self, on_listed: Callable[[], None]) -> None:
        """List in the background, because a cluster may appear while the target is silent."""
        self._on_listed = on_listed
        if self._listing is None or self._listing.done():
            self._listing = spawn(self._list(), "listing the backup")

    async def _list(self) -> None:
        url = self._found.url
        try:
            exists = bool(await _list_timelines(self._archive))
        except FatalError as error:
            problem = (
                f"cannot check whether {url} has the backup of an earlier cluster ({error}); make"
                " it reachable, or restart all members with --if-empty=new"
            )
            self._found = self._found._replace(is_checked=True, problem=problem)
        else:
            self._found = Backup(url, is_checked=True, exists=exists)
        self._expiry_s = running_loop().time() + CHECK_INTERVAL_S
        self._on_listed()

    async def restore(self, site: Site, *, is_unconfirmed: bool) -> str:
        """Fill the closed data directory, and return a line for the journal.

        After a failure the result is "", the directory is fresh, and `describe` says why.
        """
        url = self._found.url
        diallers: set[str] = set()
        waiting = Waiting(
            f"the member is restoring its cluster from {url}",
            partial(_note_first, diallers),
            state=State.REPAIRING,
        )
        log.warning("%s", waiting.condition.refusal)
        async with serving(waiting, site.clients, site.peers, site.tls):
            try:
                return await to_thread(self._restore, diallers if is_unconfirmed else None)
            except (ConfigError, FatalError) as error:
                await to_thread(self.discard_interrupted_restore)
                problem = (
                    f"cannot restore {url}; stop this member and run 'etcdpy restore' for it, or"
                    f" remove the cause: {' '.join(str(error).split())}"
                )
                self._found = self._found._replace(problem=problem)
                self._expiry_s = running_loop().time() + RETRY_S
                return ""

    def _restore(self, diallers: set[str] | None) -> str:
        """`diallers` is None if other listed members have confirmed that they are empty."""
        from etcdpy.server.restore.continuous import restoring  # noqa: PLC0415 - rarely needed
        from etcdpy.server.restore.new_member import NewMember  # noqa: PLC0415 - rarely needed

        config = self._config
        urls = config.initial_advertise_peer_urls
        (own,) = derive_members({config.name: urls}, config.initial_cluster_token)
        with closing(self._open()) as data_dir:
            member = asyncio.run(NewMember.begin(config, data_dir, NewCluster(own.id, (own,))))
            if diallers is not None:
                member.before_finish = partial(_admit_as_sole_founder, data_dir, diallers)
            restored = restoring.restore_member(member, self._archive, restoring.RestoreGoal())
        return (
            f"restored {restored.moment} of backup timeline {restored.timeline}, because no member"
            f" had data; the new revision is {restored.new_revision}"
        )

    def discard_interrupted_restore(self) -> None:
        """Make the directory fresh if a restore into it did not finish. This blocks."""
        if self._config.when_empty is not IfEmpty.RESTORE:
            return
        # The start reports any other problem with the directory.
        with suppress(ConfigError, FatalError), closing(self._open()) as data_dir:
            if data_dir.is_incomplete:
                # Together, `begin_restore` and `begin_creation` remove the files.
                data_dir.begin_restore()
                data_dir.begin_creation()
                abandon(data_dir)

    def _open(self) -> DataDir:
        config = self._config
        return DataDir.open(OsFiles(), config.data_dir, config.wal_dir, is_for_restore=True)


def _note_first(diallers: set[str], urls: tuple[str, ...]) -> None:
    """Keep the peer URLs of the first member that dials."""
    if not diallers:
        diallers.update(urls)


async def _list_timelines(archive: Archive) -> list[str]:
    """List in a thread that the member's exit does not wait for, because the target may hang."""
    worker = Worker("backup-guard")
    try:
        return await worker.run(archive.list_timelines)
    finally:
        worker.stop()


def _admit_as_sole_founder(data_dir: DataDir, diallers: set[str]) -> None:
    """Let former peers stop this store, as they stop an empty one: no person has ruled them out.

    Raises: ConfigError if one has dialled already; FatalError on a disk error.
    """
    if diallers:
        raise ConfigError("a member of an earlier cluster has dialled this one")
    # As after any restore, a --force-new-cluster from an earlier recovery must not act.
    records = Records(AdmissionState.SOLE_FOUNDER, {}, had_force_flag=True)
    with fatal_on_os_error("record the member's admission in", data_dir.path):
        write_records(data_dir.files, data_dir.path, data_dir.store_id, records)
