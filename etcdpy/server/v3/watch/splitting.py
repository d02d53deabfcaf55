"""Splits a batch of events into responses that a client with gRPC's default limit accepts.

Some clients resume after the revision in the last header that they have received. So if events up
to the batch's revision are still to come, a response carries its last event's revision instead.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from itertools import accumulate
from typing import Final

from etcdpy.mvcc.watch.events import event_revision
from etcdpy.pb import tags
from etcdpy.pb.wire import number_field

#: Only a response with a single revision is larger. Most gRPC clients accept 4 MiB by default.
RESPONSE_BYTES_MAX: Final = 1024 * 1024
#: Room for the header and the watch ID. It is fixed, so that all streams share the same parts.
_HEAD_BYTES: Final = 64

FRAGMENT: Final = number_field(tags.WATCH_RESPONSE_FRAGMENT, 1)


def split_responses(
    events: list[bytes], revision: int | None, head_at: Callable[[int], bytes], fragment_bytes: int
) -> Iterator[tuple[bytes, list[bytes]]]:
    """Yield each response as its fields other than events, and its events.

    `revision` is for the last header, or None if `events` are only the beginning of their batch.
    `head_at` encodes the header with a revision, and the watch ID. Unless `fragment_bytes` is 0,
    responses of that size are sent in fragments.
    """
    for part in _split_revisions(events):
        if revision is not None and part[-1] is events[-1]:
            head = head_at(revision)
        else:
            head = head_at(event_revision(part[-1]))
        if fragment_bytes:
            for fragment, is_last in _split_fragments(part, fragment_bytes - len(head)):
                yield head if is_last else head + FRAGMENT, fragment
        else:
            yield head, part


def _split_revisions(events: list[bytes]) -> Iterator[list[bytes]]:
    """Split events before each revision that would exceed the size of a response."""
    room_bytes = RESPONSE_BYTES_MAX - _HEAD_BYTES
    if sum(map(len, events)) <= room_bytes:
        yield events
        return
    offsets = list(accumulate(map(len, events), initial=0))
    begin = 0
    while begin < len(events):
        end = bisect_right(offsets, offsets[begin] + room_bytes) - 1
        if end < len(events):
            # End the part before the first revision that does not fit.
            revision = event_revision(events[end])
            end = bisect_left(events, revision, begin, end, key=event_revision)
            if end == begin:  # a single revision is too large, and is sent whole
                end = bisect_right(events, revision, begin, key=event_revision)
        yield events[begin:end]
        begin = end


def _split_fragments(events: list[bytes], size_max: int) -> Iterator[tuple[list[bytes], bool]]:
    """Split events into fragments smaller than `size_max`; yield (fragment, is_last).

    A fragment with a single event may be larger. When the events have to be split, each fragment's
    size includes the encoded `fragment` flag.
    """
    if sum(map(len, events)) < size_max:
        yield events, True
        return
    begin = 0
    size = len(FRAGMENT)
    for index, event in enumerate(events):
        if index > begin and size + len(event) >= size_max:
            yield events[begin:index], False
            begin = index
            size = len(FRAGMENT)
        size += len(event)
    yield events[begin:], True
