"""The steps of importing a running cluster, and what the operator is told about them."""

from contextlib import closing
from time import monotonic
from typing import Final, NamedTuple

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.sizes import size_text
from etcdpy.base.progress import Progress, say
from etcdpy.base.system.garbage_collector import gc_paused
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.access import Access
from etcdpy.cli.importing.follow.comparison import PAGE_KEYS, Comparison
from etcdpy.cli.importing.follow.download import open_snapshot
from etcdpy.cli.importing.follow.errors import StillWritingError
from etcdpy.cli.importing.follow.follower import Follower
from etcdpy.cli.importing.follow.mirror import FIRST_INDEX, Mirror
from etcdpy.cli.importing.follow.source import Source
from etcdpy.cli.importing.follow.switch import Switch
from etcdpy.cli.importing.follow.trigger import Trigger
from etcdpy.cli.importing.follow.v2_copy import V2Copy, V2Options
from etcdpy.cli.importing.source import count, report_contents
from etcdpy.mvcc.alarms import Alarms, format_alarm
from etcdpy.mvcc.engine.core import Engine
from etcdpy.server.restore.new_member import NewMember, open_new_member
from etcdpy.server.restore.snapshot_file_v3 import SnapshotFileReader
from etcdpy.server.settings.config import Config

#: How often the follower asks for the source's compactions and compares the changed keys.
_TIDY_S: Final = 1.0
#: How often the trigger is checked.
_TICK_S: Final = 0.05
#: How often a follower that waits for the switch says where it is.
_REPORT_S: Final = 30.0


class Options(NamedTuple):
    """`quiet_s` is for how long the source must have no writes at the switch."""

    access: Access
    v2: V2Options
    follows: bool
    quiet_s: float


def migrate(config: Config, options: Options) -> None:
    """Create a member's data directory from a running cluster.

    Raises: ConfigError, FatalError. The directory then stays marked as incomplete.
    """
    with Trigger() as trigger, closing(Source(options.access)) as source:
        with open_new_member(config) as member:
            if len(member.cluster.initial_members) > 1:
                raise ConfigError(
                    "the import of a running cluster creates a cluster of one member. Remove the"
                    " others from --initial-cluster, and add them afterwards with"
                    " `etcdctl member add`"
                )
            migration = _Migration(source, member, options)
            migration.compare()
            began_s = migration.follow(trigger) if options.follows else migration.switch_once()
            migration.finish()
        if options.follows:
            say(f"The switch took {monotonic() - began_s:.1f} s.")
        say(
            f"Imported into {config.data_dir}. Start etcdpy with the same member flags, and point"
            " the clients at it. Later writes to the source are not copied."
        )


def preview(options: Options) -> None:
    """Say what `migrate` would copy. Raises: ConfigError, FatalError."""
    with closing(Source(options.access)) as source:
        _announce(source, options)


def _announce(source: Source, options: Options) -> V2Copy:
    """Say what will be copied, and reject what cannot be."""
    revision, key_count = source.count_keys()
    status = source.status()
    own_status = source.find_api_status()
    say(
        f"Source: {'etcd' if own_status is None else 'etcdpy as etcd'} {status.version}, cluster"
        f" {source.cluster_id:x}, revision {revision}, {size_text(status.dbSize)}"
    )
    say(f"v3: will copy {count(key_count, 'key')} with history, and all leases, users and roles")
    v2 = V2Copy(options.access, options.v2, own_status)
    v2.prepare()
    return v2


class _Migration:
    """An import whose store has been built from the source's snapshot."""

    def __init__(self, source: Source, member: NewMember, options: Options) -> None:
        self._source = source
        self._member = member
        self._options = options
        self._v2 = _announce(source, options)
        directory = member.data_dir.path
        with open_snapshot(source, directory) as file, gc_paused():
            self._v2.take_snapshot(file)
            reader = SnapshotFileReader(file, FIRST_INDEX)
            progress = Progress("loading the snapshot")

            def write(engine: Engine) -> None:
                progress.advance(engine.queue.size_bytes)
                member.write_versions(engine)

            restored = reader.read(member.new_engine, write)
        self._store = restored.store
        self._bumped = restored.bumped
        for alarm in self._store.alarms.active:
            say(f"Warning: the source's alarm is not copied: {format_alarm(alarm)}")
        self._store.alarms = Alarms()  # they name members that the new cluster does not have
        self._follower = Follower(source, Mirror(self._store, member.data_dir.versions))
        self._comparison = Comparison(self._follower, self._bumped, reader.orphans)
        self._switch = Switch(self._follower, self._comparison, self._v2, directory)

    def compare(self) -> None:
        """Catch up, and compare everything that the source has so far."""
        store = self._store
        first = self._store.revision
        revision = self._source.revision()
        progress = Progress("catching up", revision - first, "revisions")

        def show_progress() -> None:
            copied_count = store.revision - first
            progress.advance(copied_count - progress.done)

        self._follower.reach(revision, show_progress)
        self._follower.tidy()
        compared = Progress("comparing", len(store.live), "keys")
        self._comparison.compare_all(compared.advance)
        self._switch.hashed_revision = self._comparison.compare_hash()

    def follow(self, trigger: Trigger) -> float:
        """Follow the source until a switch succeeds, and return when that was requested."""
        while True:
            self._comparison.compare_changed()
            self._follower.catch_up()
            say(
                f"Caught up at revision {self._store.revision}. To switch, stop the clients that"
                f" write, and then {trigger.arm()}. Ctrl-C aborts."
            )
            self._wait_for(trigger)
            began_s = monotonic()
            say("Switching.")
            try:
                self._switch.attempt(self._options.quiet_s)
            except StillWritingError as error:
                say(f"Not switched, because a client still writes to the source: {error}.")
            else:
                return began_s

    def _wait_for(self, trigger: Trigger) -> None:
        follower = self._follower
        tidy_s = 0.0
        report_s = monotonic() + _REPORT_S
        while not trigger.take():
            follower.follow_until(monotonic() + _TICK_S)
            if monotonic() >= tidy_s or len(follower.changed or ()) > PAGE_KEYS:
                follower.catch_up()
                follower.tidy()
                self._comparison.compare_changed()
                tidy_s = monotonic() + _TIDY_S
            if monotonic() >= report_s:
                say(f"following: revision {self._store.revision}, {len(self._store.live):,} keys")
                report_s = monotonic() + _REPORT_S

    def switch_once(self) -> float:
        """Take the final state of a source that has no writers, and return when that began."""
        began_s = monotonic()
        try:
            self._switch.attempt(self._options.quiet_s)
        except StillWritingError as error:
            raise SourceError(
                f"a client still writes to the source: {error}. Stop the writers, or pass --follow"
            ) from None
        return began_s

    def finish(self) -> None:
        """Make the directory startable, and say what it holds."""
        store = self._store
        tree = self._v2.tree()
        status = self._source.status()
        # Clients such as Patroni take a member whose term has gone back for a stale one.
        after = max(status.raftIndex, FIRST_INDEX), status.raftTerm
        self._member.write(store, tree, bumped=self._bumped, after=after)
        self._member.finish()
        hashed = self._switch.hashed_revision
        # If there are only v2 keys, "Compared 0 keys" would suggest that they were missed.
        if store.live or not tree.usage.keys:
            say(
                f"Compared {count(len(store.live), 'key')} with the source: all are equal"
                + (f", and so is HashKV at revision {hashed}." if hashed else ".")
            )
        if tree.usage.keys:
            self._v2.report(tree)
        report_contents(store, tree)
