"""The rows of a snapshot to the states of the machines that they are of."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from etcdpy.base.collector import gc_paused
from etcdpy.base.errors import ContentError
from etcdpy.base.machine import Restorer, Row
from etcdpy.store.snapshot_file import DroppedRowFinder

#: What makes a machine's state from its rows, by the machine's number.
Restorers = Mapping[int, Callable[[], Restorer]]


def restore(rows: Iterable[tuple[int, list[Row]]], restorers: Restorers) -> dict[int, Any]:
    """Return the states that `rows` hold, by machine; one without rows has nothing yet.

    Raises: ContentError if they are incomplete, damaged, or of a machine that is not known here;
        whatever reading them raises.
    """
    begun: dict[int, Restorer] = {}
    finder = DroppedRowFinder()
    with gc_paused():
        for number, some in rows:
            finder.note(number, len(some))
            restorer = begun.get(number)
            if restorer is None:
                if number not in restorers:
                    raise ContentError(
                        f"the snapshot has rows of state machine {number}, which this release"
                        " does not know"
                    )
                restorer = begun[number] = restorers[number]()
            feed = restorer.feed
            for row in some:
                feed(row)
        if finder.position is not None:
            raise ContentError("the snapshot lacks a row that an earlier release dropped")
        return {number: restorer.finish() for number, restorer in begun.items()}
