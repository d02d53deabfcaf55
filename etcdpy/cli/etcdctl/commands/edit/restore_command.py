"""`restore`: reverts v3 keys to a revision in the cluster's history, unless `--from` is given."""

import os
import sys
from collections.abc import Iterator
from contextlib import suppress

from etcdpy.base.lock_keys import is_lock_key
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.commands.edit.changes import Change, ChangeCounts, apply_changes
from etcdpy.cli.etcdctl.commands.edit.restore_leases import Leases
from etcdpy.cli.etcdctl.commands.edit.restore_report import Report, Skip
from etcdpy.cli.etcdctl.commands.edit.restore_selection import Selection, select
from etcdpy.cli.etcdctl.errors import ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.parsing.edit_table import RESTORE_FROM_FLAGS
from etcdpy.pb.messages.kv import KeyValue
from etcdpy.pb.requests import RangeRequest
from etcdpy.pb.terminating import is_terminating
from etcdpy.server.restore.continuous.undoing import Doubt


def restore(invocation: Invocation) -> None:
    """Revert a key and those below it to an earlier revision, or bring them back from a backup."""
    (typed,) = invocation.arguments
    name = os.fsencode(typed)
    options = invocation.options
    if "from" in options.given:
        from etcdpy.cli.etcdctl.commands.edit import restore_v3

        restore_v3.restore_from(invocation, name)
        return
    for flag in RESTORE_FROM_FLAGS:
        if flag.name in options.given:
            raise ArgumentsError(f"--{flag.name} needs --from, a backup or a snapshot file")
    revision = options.number("rev")
    if revision <= 0:
        raise ArgumentsError("restore needs --rev, the revision to revert to, or --from")
    client = invocation.client

    def has_keys(selection: Selection) -> bool:
        return any(any(selection.read(selection.pin(client, at))) for at in (revision, 0))

    selection = select(name, has_keys, is_prefix=options.is_on("prefix"))
    if not has_keys(selection):
        raise CtlError(
            f"no key has this name or is below it, at revision {revision} or now:"
            " check the name and the API, or add --prefix for all keys that begin with it"
        )
    _Rollback(invocation, selection, revision).run()


class _Rollback:
    """One restore from the history. The methods raise CtlError."""

    def __init__(self, invocation: Invocation, selection: Selection, revision: int) -> None:
        self._client = invocation.client
        self._options = invocation.options
        self._selection = selection
        # Both ranges are pinned, so a diff that the user has confirmed is exactly what is applied.
        self._then = selection.pin(self._client, revision)
        self._now = selection.pin(self._client)
        self._leases = Leases(self._client)
        self._report = Report(self._options)

    def run(self) -> None:
        """Apply the changes, or list them in a dry run."""
        report = self._report
        is_dry_run = self._options.is_on("dry-run")
        counts = ChangeCounts()
        if report.will_ask:
            self._ask()
            changes = self._changes(counts, is_reported=False)
            apply_changes(self._client, changes, counts, is_dry_run=False)
        else:
            changes = self._changes(counts, is_reported=True)
            apply_changes(self._client, changes, counts, is_dry_run=is_dry_run)
            report.end_diff()
        sys.stdout.flush()
        if not is_dry_run:
            report.check_complete()

    def _ask(self) -> None:
        report = self._report
        for change in self._changes(ChangeCounts(), is_reported=True):
            if change.value is None:
                report.plan_removal(change.key)
            elif change.before is None:
                report.plan_addition(change.key)
            else:
                report.plan_change(change.key, change.before.value, change.value)
        report.end_diff()
        report.ask()

    def _changes(self, counts: ChangeCounts, *, is_reported: bool) -> Iterator[Change]:
        """Yield the changes to make. With `is_reported`, also tell the user about the others."""
        then = self._selection.read(self._then)
        now = self._selection.read(self._now)
        for key, old, new in _pair_up(then, now):
            if old is None:
                assert new is not None
                if reason := self._report.find_reason_to_spare(new):
                    if is_reported:
                        self._report.keep_newer(key, reason)
                else:
                    yield Change(key, None, new)
                continue
            decision = self._decide(key, old, new)
            if decision is None:
                counts.unchanged += 1
            elif isinstance(decision, Change):
                if is_reported and is_terminating(decision.value or b""):
                    marked = _marked_at(self._client, key, self._then.revision)
                    self._report.note_terminating(key, marked)
                yield decision
            elif is_reported:
                self._report.skip(key, decision)

    def _decide(
        self, key: bytes, old: KeyValue, new: KeyValue | None
    ) -> Change | Skip | Doubt | None:
        """Return the change that turns `new` into `old`, why to skip it, or None if it is moot."""
        if new and (old.value, old.lease) == (new.value, new.lease):
            return None
        # A restored lock would block its waiters, and a deleted one would get a second holder.
        if any(kv and is_lock_key(key, kv.lease, is_empty=not kv.value) for kv in (old, new)):
            return Doubt.LOCK
        return self._revert(old, new)

    def _revert(self, old: KeyValue, new: KeyValue | None) -> Change | Skip | None:
        """Like `_decide`, except for locks. Only `--without-lease` makes a key permanent."""
        key = old.key
        has_same_value = new is not None and new.value == old.value
        is_leased_now = new is not None and new.lease != 0
        drops_leases = self._options.is_on("without-lease")
        if not old.lease and is_leased_now and not drops_leases:
            return Skip.LEASED_SINCE
        if self._leases.can_attach(old.lease):
            return Change(key, old.value, new, old.lease)
        if has_same_value:
            return None
        if is_leased_now or drops_leases:
            return Change(key, old.value, new)  # it keeps the lease that it has now, if any
        return Skip.LEASE_GONE


def _marked_at(client: Client, key: bytes, revision: int) -> int:
    """Return since when an object is terminating, as far as the history reaches."""
    request = RangeRequest(key)
    request.revision = revision
    with suppress(CallError):
        while (kvs := fetch_range(client, request).kvs) and is_terminating(kvs[0].value):
            request.revision = kvs[0].mod_revision - 1
    return request.revision + 1


def _pair_up(
    then: Iterator[KeyValue], now: Iterator[KeyValue]
) -> Iterator[tuple[bytes, KeyValue | None, KeyValue | None]]:
    """Yield each key with its versions in `then` and in `now`. Both are sorted by key."""
    old = next(then, None)
    new = next(now, None)
    while old or new:
        if new is None or (old and old.key < new.key):
            assert old is not None
            yield old.key, old, None
            old = next(then, None)
        elif old is None or new.key < old.key:
            yield new.key, None, new
            new = next(now, None)
        else:
            yield new.key, old, new
            old = next(then, None)
            new = next(now, None)
