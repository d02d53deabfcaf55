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
        for accident in accidents:
            undo = Undo(
                accident.api, accident.first, accident.last, is_deletion=not accident.is_write
            )
            commands.append((accident, accident.prefix_within(typed), undo))
        if not commands:
            return
        for record in map(pickle.loads, self._spool):
            for accident, prefix, undo in commands:
                if not isinstance(record, Changes):
                    undo.add_missed(*record)
                elif record.api == accident.api and record.position >= accident.first:
                    touches = [
                        touch for touch in record.touches if touch.concerns(accident.api, prefix)
                    ]
                    if touches:
                        undo.add(record._replace(touches=touches))
        for accident, prefix, undo in commands:
            targets = [
                target
                for key, target in undo.finish().items()
                if key.startswith(prefix)
                and (
                    accident.kind is Kind.REVOKED
                    or self._is_valid(accident.api, target.before.limit)
                )
            ]
            due = [
                target
                for target in targets
                if target.is_due(accident.api, overwrites=accident.is_unfinished)
            ]
            if not due and accident.kind is Kind.DELETED and not accident.is_weak:
                forced = [
                    target for target in targets if target.is_due(accident.api, overwrites=True)
                ]
                if all(target.now and not target.was_restored for target in forced):
                    accident.mark_rewritten()
                    due = forced
            accident.key_count = (
                0 if accident.is_weak and _repeats_others(accident, due) else len(due)
            )

    def _is_valid(self, api: str, limit: int) -> bool:
        """Return whether a version is permanent, or its lease or TTL has not ended."""
        if not limit:
            return True
        return limit in self.leases if api == "v3" else limit > time.time_ns()


def _repeats_others(run: Accident, due: list[Target]) -> bool:
    """Return whether the command of a weak run would revert an accident that it only surrounds."""
    bulk_count = 0 if run.is_bulk else sum(target.is_bulk for target in due)
    if bulk_count == len(due) or (bulk_count and run.kind is Kind.DELETED):
        return True
    # Any other run may be a loop that deletes directories too.
    return len(due) > run.key_count + (bulk_count if run.kind is Kind.REWRITTEN else 0)
