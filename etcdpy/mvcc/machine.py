"""Keys: v3's keys as a state machine, one row in the table of those that share the log."""

from collections.abc import Callable
from typing import Final

from etcdpy.base.levels import V3
from etcdpy.base.machine import UNFINISHED, EntryPosition, Progress
from etcdpy.mvcc import command as commands
from etcdpy.mvcc.alarms import AlarmRequest
from etcdpy.mvcc.auth.authorization import authorize
from etcdpy.mvcc.auth.commands import administer
from etcdpy.mvcc.auth.requests import UserRequest
from etcdpy.mvcc.auth.users import Login
from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.compaction import Sweeper, compact
from etcdpy.mvcc.digest import digest_of
from etcdpy.mvcc.lease.commands import checkpoint, grant, revoke
from etcdpy.mvcc.lease.requests import LeaseCheckpoint, LeaseGrant, LeaseRevoke
from etcdpy.mvcc.lease.state import Lease
from etcdpy.mvcc.metrics import Metrics
from etcdpy.mvcc.results import AlarmResult, Result
from etcdpy.mvcc.slices import SLICE_KEYS, Slice, Work
from etcdpy.mvcc.snapshot_content import Capture
from etcdpy.mvcc.snapshot_restore import Restorer
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.txn import check_put, delete_range, put, transact
from etcdpy.mvcc.watch.hub import WatchHub
from etcdpy.pb.base import Request
from etcdpy.pb.errors import V3Error
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import TxnRequest

#: Stands in logs and snapshots.
NUMBER: Final = 2
#: How many operations a transaction in the log may have: what clients may send is a setting.
_OPERATIONS_MAX: Final = 1 << 31


def _manage(store: Store, request: Request, place: EntryPosition) -> Result | None:
    """Do what makes no revision; return None for all else.  Raises: RefusedError."""
    if isinstance(request, CompactionRequest):
        compact(store, request.revision)
        return Result(store.revision)
    if isinstance(request, LeaseGrant):
        return grant(store, request, place)
    if isinstance(request, LeaseCheckpoint):
        return checkpoint(store, request, place)
    if isinstance(request, UserRequest):
        return administer(store, request, place)
    if isinstance(request, AlarmRequest):
        return AlarmResult(store.revision, is_reported=store.alarms.change(request))
    return None


class KVStateMachine:
    """v3's keys.  `store` is another one after `replace`; readers go on with what they have."""

    def __init__(
        self, wake_watchers: Callable[[], None] | None = None, slice_keys: int = SLICE_KEYS
    ) -> None:
        """`wake_watchers` is called when `hub` has something to do or to tell."""
        self.number = NUMBER
        self.name = "keys"
        self.since = V3
        self.store = Store()
        self.sweeper = Sweeper(self.store)
        self.hub = WatchHub(slice_keys)
        self.wake_watchers = wake_watchers
        #: Told which leases were granted or have ended.
        self.on_lease_changes: Callable[[list[Lease]], None] | None = None
        #: Told which logins were applied.
        self.on_logins: Callable[[list[Login]], None] | None = None
        self.metrics = Metrics()
        self.range_count = 0  # ranges and transactions, for who watches over a member
        self.txn_count = 0
        self._slice = Slice(slice_keys)
        self._work: Work[Result] | None = None  # of a command that is not finished
        self._checking: Work[None] | None = None  # its permissions, before it is begun

    def decode(self, data: bytes, /) -> Command:
        return commands.decode(data)

    def check(self, command: Command, /) -> None:
        """Raise ValueError for what no member proposes."""
        try:
            check_request(command.request, _OPERATIONS_MAX)
        except V3Error as error:
            raise ValueError(str(error)) from error

    def apply(self, command: Command, place: EntryPosition, /) -> Result | Progress:
        """Do it and return its result, or UNFINISHED.  Raises: RefusedError."""
        request, store = command.request, self.store
        if store.users.is_enabled and self._work is None and not self._authorize(command):
            return UNFINISHED
        if store.alarms.active and self._work is None:
            store.alarms.check(request)
        if isinstance(request, PutRequest):
            check_put(store, request)
            result: Result = put(store, request)
        else:
            managed = _manage(store, request, place)
            if managed is not None:
                return managed
            finished = self._step(request, place)
            if finished is None:
                self.hub.on_changes(store, store.writes)
                return UNFINISHED
            result = finished
        self._commit()
        return result

    def _authorize(self, command: Command) -> bool:
        """Do a slice of the permission check; return whether it is done.  Raises: RefusedError."""
        checking, self._checking = self._checking, None
        if checking is None:
            checking = authorize(self.store, command, self._slice)
        if checking is not None:
            for _ in checking:
                self._checking = checking
                return False
        return True

    def _commit(self) -> None:
        """Make what a command has written the present, after all that could fail."""
        store = self.store
        if store.writes:
            self.hub.on_changes(store, store.writes)
            self.hub.commit(store.next_revision)
        store.commit()

    def _step(self, request: Request, place: EntryPosition) -> Result | None:
        """Do a slice of a command that may need several; return its result once there is one."""
        if self._work is None:
            self._work = self._begin(request, place)
        try:
            next(self._work)
        except StopIteration as done:
            self._work = None
            result: Result = done.value
            return result
        except V3Error:
            self._work = None
            raise
        return None

    def _begin(self, request: Request, place: EntryPosition) -> Work[Result]:
        if isinstance(request, DeleteRangeRequest):
            return delete_range(self.store, request, self._slice)
        if isinstance(request, LeaseRevoke):
            return revoke(self.store, request, place, self._slice)
        assert isinstance(request, TxnRequest)
        self.txn_count += 1
        return transact(self.store, request, self._slice)

    def notify_watchers(self) -> None:
        """Have the news of what was applied last passed on, and those led on who are behind."""
        if (self.hub.has_batches or self.hub.has_unsynced) and self.wake_watchers is not None:
            self.wake_watchers()
        leases = self.store.leases
        if leases.changed:
            changed, leases.changed = leases.changed, []
            if self.on_lease_changes is not None:
                self.on_lease_changes(changed)
        users = self.store.users
        if users.logins:
            logins, users.logins = users.logins, []
            if self.on_logins is not None:
                self.on_logins(logins)

    def end_sweep(self) -> Work[None]:
        """Do the rest of a sweep that is under way: who goes over all changes begins after it."""
        while self.sweeper.is_in_progress:
            self.sweeper.sweep(SLICE_KEYS)
            yield

    def capture(self) -> Capture:
        return Capture(self.store, self.sweeper)

    def restorer(self) -> Restorer:
        return Restorer()

    def replace(self, state: Store, /) -> None:
        """Go on from `state`, which a restorer has made; whoever watches goes on in it too."""
        self.hub.replace(self.store, state)
        self.store.is_replaced = True
        self.store = state
        self.sweeper = Sweeper(state)
        self._work = None
        self._checking = None
        self.notify_watchers()

    def digest(self) -> bytes:
        return digest_of(self.store)
