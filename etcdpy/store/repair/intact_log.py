"""Finds the intact end of a damaged write-ahead log. This module changes nothing.

The intact part begins after the last damaged frame or missing segment. It determines the end of the
log by itself if it has an entry and a hard state: an entry replaces all earlier ones from its index
onward, and a hard state replaces the previous one whole. `log_repair` checks that a snapshot covers
the entries before it.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from etcdpy.store.damage import DamagedStoreError, RepairKind
from etcdpy.store.disk.files import Files, read_whole
from etcdpy.store.findings import Repaired
from etcdpy.store.repair.patches import Patch
from etcdpy.store.wal.durable_end import read_durable_end
from etcdpy.store.wal.record import (
    BATCH,
    DECODE_ERRORS,
    Frame,
    HardStateTuple,
    SegmentHeader,
    SegmentLink,
    decode_batch,
    decode_install,
    decode_segment_header,
    find_next_frame_header,
)
from etcdpy.store.wal.replay import UNKNOWN_TERM
from etcdpy.store.wal.segments import Segment, check_end, check_owner, frames, read_tail

#: How far a flipped bit is searched for. A header has about 100 bytes.
_HEADER_SEARCH_BYTES: Final = 256
#: Any hard state may follow this one.
_NO_HARD_STATE: Final = (0, 0, 0)


class IntactLog(NamedTuple):
    """The segments that form the intact end of the log, once `patches` are applied."""

    segments: list[Segment]  # empty if the end itself is damaged
    # Whether the first segment begins after its damage, with a header that is not on disk.
    is_partial: bool
    patches: list[Patch]


def find_intact_log(
    files: Files, directory: str, paths: list[str], store_id: bytes, terms: Mapping[int, int]
) -> IntactLog:
    """Read the segments at `paths` from the last one backwards, up to the first real damage.

    `terms` has the terms of some committed entries, by index.

    Raises: DamagedStoreError if the log ends too early; FatalError as `segments.scan` does.
    """
    segments: list[Segment] = []
    patches: list[Patch] = []
    for path in reversed(paths):
        data = read_whole(files, path)
        decoded = decode_or_correct_header(data, path, patches)
        if decoded is None:
            break
        header, link = decoded
        check_owner(path, header, store_id)
        start = _skip_damage(data, header.salt, link.end)
        tail = read_tail(path, data, header.salt, link._replace(end=start))
        following = segments[0].header if segments else None
        if following is None:
            check_end(path, tail, read_durable_end(files, directory, store_id).position)
        elif following.previous != tail.link:
            break
        elif tail.torn is not None:
            detail = f"removed stray bytes after its last frame, which ends at {tail.link.end}"
            finding = Repaired(RepairKind.WAL, path, detail)
            patches.append(Patch(finding, tail.link.end, b"", is_end=True))
        if start == link.end:
            segments.insert(0, Segment(path, header, start))
            continue
        with suppress(*DECODE_ERRORS):
            rest = _resume(data, Segment(path, header, start), following, terms)
            if rest is not None:
                return IntactLog([rest, *segments], is_partial=True, patches=patches)
        break
    return IntactLog(segments, is_partial=False, patches=patches)


def decode_or_correct_header(
    data: bytes, path: str, patches: list[Patch]
) -> tuple[SegmentHeader, SegmentLink] | None:
    """Decode a segment's header, adding a patch if one bit is flipped. None if more is damaged.

    The checksum identifies the bit: at this length, valid headers differ in five bits or more.
    """
    with suppress(DamagedStoreError):
        return decode_segment_header(data, path)
    head = data[:_HEADER_SEARCH_BYTES]
    for offset, byte in enumerate(head):
        for bit in range(8):
            flipped = bytes([byte ^ (1 << bit)])
            with suppress(DamagedStoreError):
                decoded = decode_segment_header(head[:offset] + flipped + head[offset + 1 :], path)
                detail = f"corrected a flipped bit in its header at offset {offset}"
                finding = Repaired(RepairKind.WAL, path, detail)
                patches.append(Patch(finding, offset, flipped, is_end=False))
                return decoded
    return None


def _skip_damage(data: bytes, salt: bytes, start: int) -> int:
    """Return the offset of the frame after the last damaged one, or `start` if there is none."""
    while True:
        end = max((frame.end for frame in frames(data, salt, start)), default=start)
        later = find_next_frame_header(data, end, salt)
        if later is None:
            return start
        start = later


def _resume(
    data: bytes, rest: Segment, following: SegmentHeader | None, terms: Mapping[int, int]
) -> Segment | None:
    """Return `rest` from its first entry on, with a header that stands for all that precedes it.

    Return None if the damage may have held the last entry or the last hard state.

    Raises: one of DECODE_ERRORS.
    """
    first: tuple[int, int] | None = None  # the frame's offset, and the index before its entries
    hard_state: HardStateTuple | None = None
    for frame in frames(data, rest.header.salt, rest.header_end):
        frame_state, index_before = _summarize(data, frame)
        if first is None and index_before is not None:
            first = (frame.offset, index_before)
        if frame_state is not None:
            hard_state = frame_state if first is None else _NO_HARD_STATE
    if hard_state is None and following is not None:
        hard_state = following.hard_state
    if first is None or hard_state is None:
        return None
    offset, index = first
    header = rest.header._replace(
        last_index=index, last_term=terms.get(index, UNKNOWN_TERM), hard_state=hard_state
    )
    return Segment(rest.path, header, offset)


def _summarize(data: bytes, frame: Frame) -> tuple[HardStateTuple | None, int | None]:
    """Return a frame's hard state, and the index after which it replaces the log."""
    if frame.kind == BATCH:
        hard_state, entries = decode_batch(data, frame)
        if not entries:
            return hard_state, None
        _, first_index, _, _ = entries[0]
        return hard_state, first_index - 1
    hard_state, index, _ = decode_install(data, frame)
    return hard_state, index
