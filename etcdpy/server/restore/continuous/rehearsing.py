"""Counts the keys that the commands of `backup log` would change, by the rule that they follow."""

import pickle
import time

from etcdpy.server.restore.continuous.accidents import Accident, Kind
from etcdpy.server.restore.continuous.changes import Changes
from etcdpy.server.restore.continuous.spooling import Spool
from etcdpy.server.restore.continuous.undoing import Target, Undo


class Rehearsal:
    """Keeps the changes of one replay on disk, until the accidents are known."""

    def __init__(self, spool: Spool) -> None:
        #: The leases that exist where the backup ends.
        self.leases: set[int] = set()
        self._spool = spool

    def add(self, record: Changes | tuple[str, bytes]) -> None:
        """Take the next entry, or the API and a key that a request has tried in vain to delete."""
        if isinstance(record, Changes) and record.api == "v2":  # a count needs only the digests
            record = record._replace(touches=[touch.without_values() for touch in record.touches])
        self._spool.save(pickle.dumps(record))

    def count(self, accidents: set[Accident], typed: bytes) -> None:
        """Set each `key_count` to what the command changes, if no write has followed the backup."""
        commands = []
        for one in accidents:
            undo = Undo(one.api, one.first, one.last, is_deletion=not one.is_write)
            commands.append((one, one.prefix_within(typed), undo))
        for record in map(pickle.loads, self._spool if commands else ()):
            for one, prefix, undo in commands:
                if not isinstance(record, Changes):
                    undo.add_missed(*record)
                elif record.api == one.api and record.position >= one.first:
                    touches = [touch for touch in record.touches if touch.concerns(one.api, prefix)]
                    if touches:
                        undo.add(record._replace(touches=touches))
        for one, prefix, undo in commands:
            targets = [
                target
                for key, target in undo.finish().items()
                if key.startswith(prefix)
                and (one.kind is Kind.REVOKED or self._is_valid(one.api, target.before.limit))
            ]
            due = [each for each in targets if each.is_due(one.api, overwrites=one.is_unfinished)]
            if not due and one.kind is Kind.DELETED and not one.is_weak:
                forced = [each for each in targets if each.is_due(one.api, overwrites=True)]
                if all(each.now and not each.was_restored for each in forced):
                    one.mark_rewritten()
                    due = forced
            one.key_count = 0 if one.is_weak and _repeats_others(one, due) else len(due)

    def _is_valid(self, api: str, limit: int) -> bool:
        return not limit or (limit in self.leases if api == "v3" else limit > time.time_ns())


def _repeats_others(run: Accident, due: list[Target]) -> bool:
    """Return whether the command of a weak run would revert an accident that it only surrounds."""
    bulk_count = 0 if run.is_bulk else sum(target.is_bulk for target in due)
    if bulk_count == len(due) or (bulk_count and run.kind is Kind.DELETED):
        return True
    # Any other run may be a loop that deletes directories too.
    return len(due) > run.key_count + (bulk_count if run.kind is Kind.REWRITTEN else 0)
