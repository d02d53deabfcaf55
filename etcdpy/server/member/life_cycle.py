"""The life cycle of a member: open, load, serve and, if a repair can help, start again.

The `etcdpy` command and an embedded member both call `run_members`. Each is a `Host`, which
supplies the event loops, decides when the member stops, and may wait for the directory's lock.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from etcdpy.base.errors import FatalError, RemovedError
from etcdpy.cluster.membership.clocks import WallClock
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.credentials.secret_files import load_root_password
from etcdpy.server.member import member_startup as startup
from etcdpy.server.member.admission import listening_s
from etcdpy.server.member.member import Member
from etcdpy.server.member.servers import Listeners
from etcdpy.server.monitoring.disk import MeasuredFiles, MeasuredUnsyncedFiles
from etcdpy.server.settings.config import Config
from etcdpy.server.start.directory import Need
from etcdpy.server.start.loop import Starter
from etcdpy.server.start.site import Site
from etcdpy.store.directory.datadir import DataDir, lock_directory
from etcdpy.store.directory.layout import Layout


class Host:
    """What differs between the programs that run a member."""

    files_class = MeasuredFiles
    is_stopping = False  # once true, no repair is looked for and no further member starts

    @abstractmethod
    def listen(self, stack: ExitStack) -> Listeners:
        """Return the listeners for one run, after which `stack` is closed."""

    @abstractmethod
    def execute(self, run: Run) -> None:
        """Run `run.load` and then `run.serve` on an event loop, and return when they have ended."""

    @abstractmethod
    async def serve(self, member: Member, listeners: Listeners) -> None:
        """Start the member, and stop it on request or on removal. Raises: FatalError."""

    def take_lock[T](self, attempt: Callable[[], T]) -> T:
        """Return the result of `attempt`, which may raise DataDirInUseError."""
        return attempt()

    def on_locked(self, locks: list[int]) -> None:
        """Note the descriptors that hold the data directory's locks."""

    def on_unlocking(self, locks: list[int]) -> None:
        """Note that these descriptors are about to be closed."""

    def on_repair(self) -> None:
        """Note that a member has ended, and that another one will replace it."""


def run_members(config: Config, host: Host) -> None:
    """Run a member, and a new one for each repair, until one is stopped or removed.

    Raises: ConfigError, or FatalError if no repair can help.
    """
    need = None
    # Read once, because it may be a pipe, and before anything can wait for other members.
    root_password = load_root_password(config)
    while True:
        with ExitStack() as stack:
            run = Run(config, host, stack, need, root_password)
            host.execute(run)
        if (need := run.next_need) is None or host.is_stopping:
            return
        host.on_repair()


class Run:
    """The resources and the steps of one member."""

    def __init__(
        self, config: Config, host: Host, stack: ExitStack, need: Need | None, root_password: str
    ) -> None:
        """`stack` closes the resources. `need` is the repair that the previous member asked for."""
        self._config = config
        self._host = host
        self._stack = stack
        self._need = need
        self._root_password = root_password
        startup.check_mounts(config)
        self.tls = startup.build_tls(config)
        self._archive = startup.open_backup(config)
        self._audit_file = startup.open_audit_file(config, stack)
        self.listeners = host.listen(stack)
        self._files = MeasuredUnsyncedFiles() if config.unsafe_no_fsync else host.files_class()
        self.next_need: Need | None = None

    async def load(self) -> InitialState | None:
        """Return the member's state, or None if it has been removed. This blocks the loop.

        Raises: ConfigError or FatalError.
        """
        config = self._config
        listeners = self.listeners
        site = Site(
            self._files,
            self._open,
            self._close,
            self._holding_lock,
            load=partial(startup.load_store, config, listeners=listeners, tls=self.tls),
            clients=[*listeners.clients, *listeners.metrics],
            peers=listeners.peers,
            tls=self.tls,
            listen_s=listening_s(config),
            root_password=self._root_password,
        )
        try:
            return await Starter(config, site, self._need).run()
        except RemovedError:
            may_be_only_copy = self._need is not None and self._need.may_be_only_copy
            startup.log_removal(may_be_only_copy=may_be_only_copy)
            return None

    async def serve(
        self, start: InitialState, clients_max: int, clock: WallClock | None = None
    ) -> None:
        """Build the member and let the host serve it. Raises: FatalError if no repair can help."""
        member = Member(
            self._config,
            start,
            clients_max,
            self.tls,
            self._files.stats,
            clock=clock,
            archive=self._archive,
            audit_file=self._audit_file,
            root_password=self._root_password,
        )
        try:
            await self._host.serve(member, self.listeners)
        except FatalError as error:
            self.next_need = self._find_need(start, member, error)
            if self.next_need is None:
                raise
        else:
            self.next_need = self._find_need(start, member, None)

    def _find_need(
        self, start: InitialState, member: Member, error: FatalError | None
    ) -> Need | None:
        if not self._config.repairs_itself or self._host.is_stopping:
            return None
        from etcdpy.server.member.repair import find_need_of  # noqa: PLC0415 - optional

        return find_need_of(self._config, self._files, start, member, error)

    def _open(self) -> DataDir:
        startup.check_directories(self._config)
        data_dir = self._host.take_lock(partial(startup.open_data_dir, self._config, self._files))
        self._stack.callback(self._close, data_dir)
        self._host.on_locked(data_dir.locks)
        return data_dir

    def _close(self, data_dir: DataDir) -> None:
        self._host.on_unlocking(data_dir.locks)
        data_dir.close()

    @contextmanager
    def _holding_lock(self) -> Iterator[None]:
        config = self._config
        files = self._files
        files.reserves.locate(Layout(config.data_dir, config.wal_dir))
        lock = self._host.take_lock(partial(lock_directory, files, config.data_dir))
        try:
            self._host.on_locked([lock])
            yield
        finally:
            self._host.on_unlocking([lock])
            files.close(lock)
