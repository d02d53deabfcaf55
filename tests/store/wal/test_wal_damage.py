"""Damage to a log without snapshots or a recorded end: a torn end is cut, the rest is rejected.

Exhaustive over a small log: each prefix of its last frame, each lost page, each byte flipped.
"""

import re

import pytest

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.consensus.messages import HardState
from etcdpy.store.findings import TornTail
from etcdpy.store.wal.record import FRAME_HEADER_BYTES
from etcdpy.store.wal.writer import Limits
from tests.store.helpers import (
    AHEAD,
    LOG,
    SECTOR_BYTES,
    SMALL,
    Member,
    State,
    entry,
    frame_offsets,
    open_store,
    segment_paths,
    simulated,
    state_of,
)
from tests.store.simulated_files import SimulatedFiles

#: Without preallocation, the file ends with its last frame.
KEEP_ALL = Limits(segment_bytes=400, ahead_bytes=0, wals_max=0, snapshots_max=0)


def small_log(
    frame_count: int = 9, limits: Limits = KEEP_ALL, seed: int = 1, last_size: int = 50
) -> tuple[Member, list[State]]:
    """Return a stopped member, and its state after each frame."""
    member = Member(simulated(seed), limits)
    member.start()
    states = [member.state]
    for count in range(frame_count):
        member.extend(1 + count % 2, size=last_size if count == frame_count - 1 else 50)
        states.append(member.state)
    member.stop()
    return member, states


def recovered_state(files: SimulatedFiles) -> tuple[State, list[TornTail]]:
    data_dir, recovered = open_store(files, KEEP_ALL)
    state = state_of(recovered)
    recovered.storage.close()
    data_dir.close()
    return state, [note for note in recovered.findings if isinstance(note, TornTail)]


def test_the_test_log_has_enough_segments_and_frames() -> None:
    member, _ = small_log()
    counts = [len(frame_offsets(member.files.peek(path))) for path in segment_paths(member.files)]
    assert len(counts) >= 3
    assert min(counts) >= 2


def test_every_prefix_of_the_last_frame_is_cut_and_reported() -> None:
    member, states = small_log()
    path = segment_paths(member.files)[-1]
    data = member.files.peek(path)
    last = frame_offsets(data)[-1]
    for end in range(last, len(data)):
        files = member.files.crash()
        files.poke(path, data[:end])
        state, cuts = recovered_state(files)
        assert state == states[-2]
        dropped = len(data[:end].rstrip(b"\0")) - last
        assert cuts == ([TornTail(path, last, dropped)] if dropped > 0 else [])
        for cut in cuts:
            assert str(cut).endswith(f"{path}: {dropped} bytes from offset {last}")
        assert files.peek(path).rstrip(b"\0") == data[:last].rstrip(b"\0")
        assert recovered_state(files) == (state, []), "a cut is made once"


def test_every_prefix_with_a_lost_page_before_its_end_is_cut() -> None:
    member, states = small_log(last_size=SECTOR_BYTES)
    path = segment_paths(member.files)[-1]
    data = member.files.peek(path)
    last = frame_offsets(data)[-1]
    tried = 0
    for end in range(last + 1, len(data) + 1):
        for page in range(last // SECTOR_BYTES, (end - 1) // SECTOR_BYTES + 1):
            low, high = max(last, page * SECTOR_BYTES), min(end, (page + 1) * SECTOR_BYTES)
            torn = data[:low] + bytes(high - low) + data[high:end]
            files = member.files.crash()
            files.poke(path, torn)
            state, cuts = recovered_state(files)
            assert state == states[-2]
            dropped = len(torn.rstrip(b"\0")) - last
            assert cuts == ([TornTail(path, last, dropped)] if dropped > 0 else [])
            tried += 1
    assert tried > 100


def test_zeros_after_the_last_frame_are_kept_for_the_next() -> None:
    member, states = small_log()
    path = segment_paths(member.files)[-1]
    data = member.files.peek(path)
    member.files.poke(path, data + bytes(1000))
    assert recovered_state(member.files) == (states[-1], [])
    assert member.files.peek(path) == data + bytes(1000)


def log_over_zeros(last_size: int = 50) -> tuple[Member, list[State], str, int, int]:
    """Return a log with zeros after its last frame, its path, and that frame's position."""
    member, states = small_log(9, AHEAD, last_size=last_size)
    path = segment_paths(member.files)[-1]
    data = member.files.peek(path)
    last = frame_offsets(data)[-1]
    end = len(data.rstrip(b"\0"))
    member.files.poke(path, data.ljust(end + 50, b"\0"))
    return member, states, path, last, end


def test_every_torn_frame_over_zeros_is_cut_and_the_log_continues() -> None:
    member, states, path, last, end = log_over_zeros(2 * SECTOR_BYTES)
    data = member.files.peek(path)
    pages = range(last // SECTOR_BYTES, end // SECTOR_BYTES + 1)
    kept = [set(pages) - {lost} for lost in pages] + [{page} for page in pages] + [set()]
    for survivors in kept:
        torn = bytearray(data[:last] + bytes(len(data) - last))
        for page in survivors:
            low, high = max(last, page * SECTOR_BYTES), (page + 1) * SECTOR_BYTES
            torn[low:high] = data[low:high]
        files = member.files.crash()
        files.poke(path, bytes(torn))
        after = Member(files, AHEAD)
        after.state = after.next_state = states[-2]
        after.start()
        assert not any(files.peek(path)[last:])
        after.extend(2, size=30)
        whole = after.state
        after.stop()
        assert recovered_state(files) == (whole, [])


def test_a_byte_in_the_zeros_is_cut_and_reported() -> None:
    member, states, path, _, end = log_over_zeros()
    data = member.files.peek(path)
    for position in range(end, len(data)):
        files = member.files.crash()
        files.poke(path, data[:position] + b"x" + data[position + 1 :])
        cut = TornTail(path, end, position + 1 - end)
        assert recovered_state(files) == (states[-1], [cut])
        assert len(files.peek(path)) == end


def test_a_flipped_byte_in_a_log_over_zeros_prevents_startup() -> None:
    member, _, path, _, end = log_over_zeros()
    data = member.files.peek(path)
    for position in range(end):
        damaged = bytearray(data)
        damaged[position] ^= 0xFF
        files = member.files.crash()
        files.poke(path, bytes(damaged))
        with pytest.raises(FatalError):
            recovered_state(files)


@pytest.mark.slow
@pytest.mark.parametrize("mask", [0x03, 0xFF])
def test_a_flipped_byte_prevents_startup(mask: int) -> None:
    """No snapshot covers this log. `test_repairs` flips single bits, which a header survives."""
    member, _ = small_log()
    for path in segment_paths(member.files):
        data = member.files.peek(path)
        offsets = frame_offsets(data)
        for position in range(len(data)):
            damaged = bytearray(data)
            damaged[position] ^= mask
            files = member.files.crash()
            files.poke(path, bytes(damaged))
            with pytest.raises(FatalError) as caught:
                recovered_state(files)
            at = max((offset for offset in offsets if offset <= position), default=0)
            assert path in str(caught.value)
            assert re.search(rf"at offset {at}\b", str(caught.value))
            assert "\n" not in str(caught.value)
            assert files.peek(path) == bytes(damaged), "nothing was changed"


def test_corruption_before_a_torn_last_frame_prevents_startup() -> None:
    """The torn frame's header proves that the previous frame was durable."""
    member, _ = small_log()
    path = segment_paths(member.files)[-1]
    data = bytearray(member.files.peek(path))
    before, last = frame_offsets(bytes(data))[-2:]
    data[before + FRAME_HEADER_BYTES + 3] ^= 1
    member.files.poke(path, bytes(data[: last + FRAME_HEADER_BYTES + 5]))
    with pytest.raises(FatalError, match=f"{path}: damaged frame at offset {before}: .* {last} "):
        recovered_state(member.files)


def test_a_value_is_not_mistaken_for_a_frame() -> None:
    """A value that contains valid frames of this very segment is still only data.

    A client could build one from another member's backup, but its frames are not at the offsets
    that they record.
    """
    member, _ = small_log(1)
    member.start()
    path = segment_paths(member.files)[-1]
    copy = member.files.peek(path)
    index = member.storage.last_index() + 1
    member.append([entry(index, 1)._replace(data=copy)], HardState(1, 1, 0))
    whole = member.state
    data = member.files.peek(path)
    member.stop()
    assert recovered_state(member.files) == (whole, [])
    for end in range(len(data) - len(copy), len(data), 7):
        files = member.files.crash()
        files.poke(path, data[:end])
        state, cuts = recovered_state(files)
        assert len(state.entries) == index - 1
        assert len(cuts) == 1


@pytest.mark.parametrize("which", [1, -2])
def test_a_missing_segment_is_named(which: int) -> None:
    member, _ = small_log()
    path = segment_paths(member.files)[which]
    member.files.remove(path)
    sequence = path.removeprefix(f"{LOG}/").partition("-")[0]
    with pytest.raises(FatalError, match=f"segment {sequence} is missing between"):
        recovered_state(member.files)


def test_a_missing_first_segment_is_named() -> None:
    member, _ = small_log()
    member.files.remove(segment_paths(member.files)[0])
    with pytest.raises(
        FatalError, match=r"begins after entry .*, and no usable snapshot covers the gap: there"
    ):
        recovered_state(member.files)


def test_a_segment_that_lost_whole_frames_is_named() -> None:
    member, _ = small_log()
    path = segment_paths(member.files)[1]
    data = member.files.peek(path)
    last = frame_offsets(data)[-1]
    member.files.poke(path, data[:last])
    with pytest.raises(FatalError, match=f"{path}: ends at offset {last}, but "):
        recovered_state(member.files)


def test_bytes_after_the_end_of_a_segment_that_is_not_the_last_are_removed() -> None:
    member, states = small_log()
    path = segment_paths(member.files)[1]
    data = member.files.peek(path)
    member.files.poke(path, data + b"x")
    assert recovered_state(member.files) == (states[-1], [])
    assert member.files.peek(path) == data


@pytest.mark.parametrize(
    ("position", "text"),
    [(0, "belongs to another store"), (1, "{path}: belongs to another data directory")],
)
def test_a_segment_of_another_store_is_rejected(position: int, text: str) -> None:
    member, _ = small_log()
    other, _ = small_log(seed=2)
    path = segment_paths(member.files)[position]
    member.files.poke(path, other.files.peek(path))
    with pytest.raises((ConfigError, FatalError), match=text.format(path=path)):
        recovered_state(member.files)


def test_a_renamed_segment_is_rejected() -> None:
    member, _ = small_log()
    first, second = segment_paths(member.files)[:2]
    member.files.poke(first, member.files.peek(second))
    with pytest.raises(FatalError, match=f"{first}: its header at offset 0 says it is segment 2"):
        recovered_state(member.files)


def test_an_unknown_file_is_reported_and_left_alone() -> None:
    member, states = small_log()
    member.files.close(member.files.create(f"{LOG}/lost+found"))
    data_dir, recovered = open_store(member.files, SMALL)
    assert [str(note) for note in recovered.findings] == [
        f"found {LOG}/lost+found, which is not an etcdpy file: ignored"
    ]
    assert state_of(recovered) == states[-1]
    assert "lost+found" in member.files.names(LOG)
    data_dir.close()


def test_a_torn_frame_leaves_nothing_that_affects_later_frames() -> None:
    member, _ = small_log(2)
    path = segment_paths(member.files)[-1]
    data = member.files.peek(path)
    member.files.poke(path, data + b"x" * 300)
    member.start()
    member.extend(1, size=10)
    assert len(member.files.peek(path)) < len(data) + 300
    for _ in range(6):
        member.extend(1, size=100)
    member.stop()
    assert len(segment_paths(member.files)) > 1
    assert recovered_state(member.files) == (member.state, [])
