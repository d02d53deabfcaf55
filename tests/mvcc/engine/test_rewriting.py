"""The choice of version files to rewrite."""

from etcdpy.mvcc.engine.rewriting import (
    DEAD_BYTES_MIN,
    DEAD_PERCENT,
    SMALL_FILE_BYTES,
    SMALL_FILES_MAX,
    choose_rewrite,
)
from etcdpy.mvcc.engine.version_file import FILE_BYTES, VersionFile


def chosen(*sizes: tuple[int, int], is_last_open: bool = False) -> list[int]:
    """Return the indexes of the chosen files, given the size and the dead bytes of each."""
    files = [VersionFile(number) for number in range(len(sizes))]
    for file, (size_bytes, dead_bytes) in zip(files, sizes, strict=True):
        file.size_bytes = size_bytes
        file.dead_bytes = dead_bytes
        file.is_sealed = file is not files[-1] or not is_last_open
    return [file.number for file in choose_rewrite(files)]


def test_a_file_is_rewritten_once_its_dead_share_reaches_the_threshold() -> None:
    assert chosen((10**7, DEAD_PERCENT * 10**5 - 1)) == []
    assert chosen((10**7, DEAD_PERCENT * 10**5)) == [0]


def test_few_dead_bytes_are_not_worth_a_rewrite() -> None:
    assert chosen((DEAD_BYTES_MIN, DEAD_BYTES_MIN - 1)) == []
    assert chosen((DEAD_BYTES_MIN, DEAD_BYTES_MIN)) == [0]


def test_only_neighbours_that_fit_into_one_file_are_copied_together() -> None:
    half = (FILE_BYTES, FILE_BYTES // 2)
    dense = (FILE_BYTES, 0)
    assert chosen(dense, half, half, half) == [1, 2]
    assert chosen(half, dense, half) == [0]


def test_small_files_are_merged_unless_one_still_grows() -> None:
    small = [(SMALL_FILE_BYTES - 1, 0)] * SMALL_FILES_MAX
    assert chosen(*small) == [*range(SMALL_FILES_MAX)]
    assert chosen(*small[1:]) == chosen(*small, is_last_open=True) == []
