"""`restore --from`: writes v3 keys from a backup or a snapshot file into a running cluster.

The source is read twice. The first pass prints the diff and remembers each key's revision, but no
values. The second writes exactly those keys, each only if it still has that revision. `--prune`
then deletes the newer keys on the same condition. A repeated run finds the keys of an interrupted
one unchanged.
"""

from collections.abc import Iterable, Iterator
from itertools import chain

from etcdpy.base.lock_keys import is_lock_key
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.commands.edit.changes import (
    BatchLimits,
    Change,
    batches,
    is_too_large,
    try_batch,
)
from etcdpy.cli.etcdctl.commands.edit.pruning import find_unwanted
from etcdpy.cli.etcdctl.commands.edit.restore_leases import Leases
from etcdpy.cli.etcdctl.commands.edit.restore_report import Report, Skip
from etcdpy.cli.etcdctl.commands.edit.restore_selection import Selection, select, widest_selection
from etcdpy.cli.etcdctl.commands.edit.restore_source import reading_source, source_of
from etcdpy.cli.etcdctl.errors import CallError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.pb.errors import LEASE_NOT_FOUND
from etcdpy.pb.messages.kv import KeyValue
from etcdpy.pb.terminating import is_terminating
from etcdpy.server.restore.continuous.extracting import Found, V3Key, open_v3
from etcdpy.server.restore.continuous.undoing import Doubt


def restore_from(invocation: Invocation, name: bytes) -> None:
    """Show the diff between the cluster and the source, and apply it. Raises: CtlError."""
    source = source_of(invocation.options)
    output = invocation.output
    if output.format_name != "simple":
        raise output.unsupported_format_error()
    client = invocation.client
    report = Report(invocation.options)
    is_prefix = invocation.options.is_on("prefix")
    widest = widest_selection(name, is_prefix=is_prefix)
    widest.pin(client)  # a wrong endpoint or password fails before the download
    with reading_source(), open_v3(source, *widest.bounds) as backup:

        def saved_keys(selection: Selection) -> Iterator[V3Key]:
            return (saved for saved in backup.keys() if selection.includes(saved.key))  # noqa: SIM118

        selection = select(name, lambda literal: any(saved_keys(literal)), is_prefix=is_prefix)
        restore = _Restore(client, report, drops_leases=invocation.options.is_on("without-lease"))
        stored = selection.pin(client)
        restore.plan(saved_keys(selection), stored.read(), backup)
        report.check_found(backup.description)
        if not source.span:
            wanted = (saved.key for saved in saved_keys(selection))
            restore.plan_newer(find_unwanted(selection.read(stored), wanted))
        if report.approve(backup.description):
            with report.writing():
                restore.write(backup.keys())


class _Restore:
    """The two passes of one restore. The methods raise CtlError."""

    def __init__(self, client: Client, report: Report, *, drops_leases: bool) -> None:
        self._drops_leases = drops_leases
        self._client = client
        self._report = report
        self._limits = BatchLimits()
        #: For each key to write, its `mod_revision` in the diff, or 0 if it was missing.
        self._planned = dict[bytes, int]()
        self._removals = list[Change]()
        self._leases = Leases(client)

    def plan(
        self, wanted: Iterable[V3Key], stored: Iterator[KeyValue], backup: Found[V3Key]
    ) -> None:
        """Decide about each key of the source. The keys of both sides are sorted."""
        report = self._report
        kv = next(stored, None)
        for saved in wanted:
            while kv and kv.key < saved.key:
                kv = next(stored, None)
            current = kv if kv and kv.key == saved.key else None
            lease = self._lease_for(saved.lease)
            target = backup.targets[saved.key] if backup.targets else None
            left = target.left if target else None  # the key as the undone request left it
            is_as_left = (
                current is not None
                and left is not None
                and left.digest == hash(current.value)
                and left.limit == current.lease
            )
            # Only an undo of the request that attached a lease may remove it without being asked.
            undone_lease = left.limit if left else 0
            is_leased_since = (
                not saved.lease and current is not None and current.lease not in (0, undone_lease)
            )
            is_doubted = target is not None and target.doubt is not None
            if current and (current.value, current.lease) == (saved.value, lease):
                report.unchanged += 1
            elif is_lock_key(saved.key, saved.lease, is_empty=not saved.value):
                report.skip(saved.key, Doubt.LOCK)
            elif not is_doubted and not self._leases.can_attach(lease):
                report.skip(saved.key, Skip.LEASE_GONE)
            elif is_leased_since and report.overwrites and not (is_doubted or self._drops_leases):
                report.skip(saved.key, Skip.LEASED_SINCE)
            elif report.admits(
                saved.key, target, exists=current is not None, is_as_left=is_as_left
            ):
                self._planned[saved.key] = current.mod_revision if current else 0
                if current:
                    report.plan_change(saved.key, current.value, saved.value)
                else:
                    report.plan_addition(saved.key)
            if saved.key in self._planned and is_terminating(saved.value):
                report.note_terminating(saved.key, backup.marks.get(saved.key, saved.mod_revision))

    def plan_newer(self, newer: Iterable[KeyValue]) -> None:
        """Decide about each key that the source lacks."""
        for kv in newer:
            if reason := self._report.find_reason_to_spare(kv):
                self._report.keep_newer(kv.key, reason)
            else:
                before = KeyValue(key=kv.key, mod_revision=kv.mod_revision)  # without the value
                self._removals.append(Change(kv.key, None, before))
                self._report.plan_removal(kv.key)

    def write(self, wanted: Iterable[V3Key]) -> None:
        """Write the planned keys, and then delete the newer ones."""
        changes = (self._change_of(saved) for saved in wanted if saved.key in self._planned)
        for batch in batches(chain(changes, self._removals), self._limits):
            self._write_batch(batch)

    def _change_of(self, saved: V3Key) -> Change:
        revision = self._planned[saved.key]
        before = KeyValue(key=saved.key, mod_revision=revision) if revision else None
        return Change(saved.key, saved.value, before, self._lease_for(saved.lease))

    def _lease_for(self, lease: int) -> int:
        return 0 if self._drops_leases and not self._leases.can_attach(lease) else lease

    def _write_batch(self, batch: list[Change]) -> None:
        """Write a batch, without the keys that turn out to be unwritable."""
        while batch:
            try:
                modified = try_batch(self._client, batch)
            except CallError as error:
                if self._limits.shrink(error, len(batch), sum(change.size for change in batch)):
                    half = len(batch) // 2
                    self._write_batch(batch[:half])
                    self._write_batch(batch[half:])
                    return
                if is_too_large(error):
                    batch = self._skip(batch, [batch[0].key], Skip.TOO_LARGE)
                elif str(error) == LEASE_NOT_FOUND.text and (keys := self._find_unleased(batch)):
                    if self._drops_leases:
                        batch = [
                            change._replace(lease=0) if change.key in keys else change
                            for change in batch
                        ]
                    else:
                        batch = self._skip(batch, keys, Skip.LEASE_GONE)
                else:
                    raise
                continue
            if not modified:
                break
            batch = self._skip(batch, modified, Skip.MODIFIED)
        for change in batch:
            if change.value is None:
                self._report.count_removed()
            else:
                self._report.count_written(is_new=change.before is None)

    def _skip(self, batch: list[Change], keys: list[bytes], reason: Skip) -> list[Change]:
        """Report the keys as skipped, and return the rest of the batch."""
        for key in keys:
            self._report.skip(key, reason)
        return [change for change in batch if change.key not in keys]

    def _find_unleased(self, batch: list[Change]) -> list[bytes]:
        """Return the keys whose lease has ended since the diff."""
        self._leases.forget()
        return [change.key for change in batch if not self._leases.can_attach(change.lease or 0)]
