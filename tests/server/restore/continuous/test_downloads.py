"""Downloads run ahead of their consumer, up to a limit."""

from collections.abc import Iterator

import pytest

from etcdpy.server.restore.continuous.downloads import AHEAD_BYTES, AHEAD_COUNT, download_ahead


@pytest.mark.parametrize(
    ("size_bytes", "ahead_count"), [(1, AHEAD_COUNT), (AHEAD_BYTES // 2, 2), (AHEAD_BYTES + 1, 1)]
)
def test_the_window_is_limited_by_count_and_size(size_bytes: int, ahead_count: int) -> None:
    begun = []
    results = []
    windows = []

    def items() -> Iterator[int]:
        for number in range(20):
            begun.append(number)
            yield number

    for number, download in download_ahead(items(), str, lambda _: size_bytes):
        windows.append(len(begun) - number)
        results.append(download.result())
    assert results == list(map(str, range(20)))
    assert max(windows) == ahead_count
