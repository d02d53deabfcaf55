"""Defects in the delivery of v3 watch events: gaps, duplicates and wrong order."""

from collections.abc import Callable
from typing import Any

from etcdpy.mvcc.encoded_kv import decode_kv
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch import events
from etcdpy.mvcc.watch.events import EventBatch
from etcdpy.mvcc.watch.groups import NO_PUTS, Watcher, WatcherGroup
from etcdpy.mvcc.watch.hub import WatchHub
from etcdpy.mvcc.watch.synced import SyncedWatchers
from etcdpy.mvcc.watch.unsynced import UnsyncedWatchers
from etcdpy.mvcc.work_budget import WorkBudget
from etcdpy.server.v3.watch.blocked import WAITING_BYTES_MAX
from etcdpy.server.v3.watch.dispatcher import Delivery, Dispatcher
from etcdpy.server.v3.watch.lanes import Lane
from etcdpy.server.v3.watch.subscription import Subscription
from tests.simulation.mutants.harness import Patches, v3_mutant


class _FrozenStore:
    """A view of a store that stays at one revision."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.revision = store.revision

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


@v3_mutant("watch skips what was written while it caught up")
def gap_before_live(patches: Patches) -> None:
    before = UnsyncedWatchers._read_piece

    def read_piece(self: UnsyncedWatchers, store: Any, budget: WorkBudget) -> Any:
        return before(self, _FrozenStore(store), budget)  # type: ignore[arg-type]

    patches.replace(UnsyncedWatchers, "_read_piece", read_piece)


@v3_mutant("watch that starts during a revision receives only the rest of it")
def joined_mid_revision(patches: Patches) -> None:
    def join(self: WatchHub, watcher: Watcher, store: Store) -> None:
        watcher.group = None
        self.is_watched = True
        self._synced.add(watcher, store.revision + 1)

    patches.replace(WatchHub, "_join", join)


@v3_mutant("watch from a later revision receives earlier events")
def future_ignored(patches: Patches) -> None:
    before = SyncedWatchers.add

    def add(self: SyncedWatchers, watcher: Watcher, next_revision: int) -> None:
        watcher.since = next_revision
        before(self, watcher, next_revision)

    patches.replace(SyncedWatchers, "add", add)


@v3_mutant("watches are silent after a received snapshot")
def silent_after_snapshot(patches: Patches) -> None:
    patches.replace(WatchHub, "replace", lambda self, prev_kv, store: None)


@v3_mutant("watches receive old events again after a received snapshot")
def position_lowered(patches: Patches) -> None:
    before = SyncedWatchers.leave
    patches.replace(SyncedWatchers, "leave", lambda self, revision: before(self, 0))


@v3_mutant("watches skip to the revision of a received snapshot")
def position_raised(patches: Patches) -> None:
    def replace(self: WatchHub, prev_kv: Store, store: Store) -> None:
        for watcher in (*self._synced.leave(prev_kv.revision), *self._unsynced.leave()):
            watcher.since = max(watcher.since, store.revision + 1)
            self.watch(watcher, store)

    patches.replace(WatchHub, "replace", replace)


@v3_mutant("compaction notice for a watcher is lost")
def compaction_not_reported(patches: Patches) -> None:
    before = UnsyncedWatchers._end_compacted

    def end_compacted(self: UnsyncedWatchers, store: Store) -> None:
        before(self, store)
        self.batches = [each for each in self.batches if not each.compacted]

    patches.replace(UnsyncedWatchers, "_end_compacted", end_compacted)


@v3_mutant("watch silently skips compacted revisions")
def compacted_skipped(patches: Patches) -> None:
    patches.replace(UnsyncedWatchers, "_end_compacted", lambda self, store: None)


@v3_mutant("catch-up events are sent twice")
def events_sent_again(patches: Patches) -> None:
    before = UnsyncedWatchers._flush

    def deliver(self: UnsyncedWatchers, group: WatcherGroup, revision: int = 0) -> None:
        last = group.events[-1:]
        before(self, group, revision)
        group.events += last

    patches.replace(UnsyncedWatchers, "_flush", deliver)


@v3_mutant("later revision is sent before an earlier one")
def sent_out_of_order(patches: Patches) -> None:
    def take_batches(self: WatchHub) -> list[EventBatch]:
        found = self._batches[::-1]
        self._batches = []
        return found

    patches.replace(WatchHub, "take_batches", take_batches)


@v3_mutant("prev_kv is the new version")
def prev_kv_is_new(patches: Patches) -> None:
    def prev_kv(store: Store, version: bytes, *_: object) -> bytes | None:
        kv = decode_kv(version)
        return None if kv.version == 1 else store.find(kv.key, kv.mod_revision)

    patches.replace(events, "_find_prev_kv", prev_kv)


@v3_mutant("deletions are sent despite the NODELETE filter")
def filters_mixed_up(patches: Patches) -> None:
    patches.replace(events, "NO_DELETES", NO_PUTS)


@v3_mutant("progress notification overtakes pending events")
def progress_too_early(patches: Patches) -> None:
    def after_delivery(self: Dispatcher, lane: Lane, action: Callable[[], None]) -> None:
        del self, lane
        action()

    patches.replace(Dispatcher, "after_delivery", after_delivery)


@v3_mutant("events for a slow client are dropped")
def slow_client_misses(patches: Patches) -> None:
    before = Subscription.on_events

    def on_events(self: Subscription, delivery: Delivery) -> None:
        if self._call.waiting_bytes <= WAITING_BYTES_MAX:
            before(self, delivery)

    patches.replace(Subscription, "on_events", on_events)


@v3_mutant("slow client resumes at the current revision")
def slow_client_skips(patches: Patches) -> None:
    def resume(self: Subscription) -> None:
        blocked_at, self._blocked_at = self._blocked_at, 0
        if blocked_at:
            self.listen(0)

    patches.replace(Subscription, "resume", resume)


@v3_mutant("watch from a past revision receives only new events")
def past_ignored(patches: Patches) -> None:
    before = WatchHub.watch

    def watch(self: WatchHub, watcher: Watcher, store: Store) -> None:
        watcher.since = max(watcher.since, store.revision + 1)
        before(self, watcher, store)

    patches.replace(WatchHub, "watch", watch)
