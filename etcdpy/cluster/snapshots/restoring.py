"""Rebuilds the states of the state machines from the rows of a snapshot."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from etcdpy.base.errors import ContentError
from etcdpy.base.machine import Restorer, SnapshotRow
from etcdpy.base.system.garbage_collector import gc_paused
from etcdpy.cluster.snapshots import term_rows
from etcdpy.store.snapshots.file_format import DroppedRowFinder

#: Factories for the restorer of each state machine, by machine number.
Restorers = Mapping[int, Callable[[], Restorer]]


def restore(rows: Iterable[tuple[int, list[SnapshotRow]]], restorers: Restorers) -> dict[int, Any]:
    """Return the states in `rows` by machine number. Machines without rows are omitted.

    The term history is returned like a state, under `term_rows.NUMBER`.

    Raises: ContentError if the rows are incomplete, corrupt or from an unknown state machine; any
        error from reading `rows`.
    """
    restorers = {term_rows.NUMBER: term_rows.TermsRestorer, **restorers}
    begun: dict[int, Restorer] = {}
    finder = DroppedRowFinder()
    # A full collection would scan the member's current keys: 0.4 s for ten million, with the GIL.
    with gc_paused(generation=1):
        for number, block in rows:
            finder.note(number, len(block))
            restorer = begun.get(number)
            if restorer is None:
                if number not in restorers:
                    raise ContentError(
                        f"the snapshot has rows of state machine {number}, which this release"
                        " does not know"
                    )
                restorer = begun[number] = restorers[number]()
            feed = restorer.feed
            for row in block:
                feed(row)
        if finder.position is not None:
            raise ContentError("the snapshot lacks a row that an earlier release dropped")
        return {number: restorer.finish() for number, restorer in begun.items()}
