"""The writer thread takes over the syncs only while it is much faster than the kernel's worker."""

from itertools import cycle

import pytest

from etcdpy.consensus.sync_choice import SyncChoice


@pytest.mark.parametrize(
    ("kernel_ms", "thread_ms", "share_min", "share_max"),
    [
        pytest.param([0.1], [0.15], 0, 0, id="idle machine"),
        pytest.param([0.1, 0.1, 30], [0.15], 0, 0, id="outliers"),
        pytest.param([4], [0.3, 0.3, 0.3, 4], 0.95, 1, id="busy CPUs"),
        pytest.param([4], [4.05], 0, 0.05, id="slow disk"),
    ],
)
def test_the_share_of_the_thread(kernel_ms, thread_ms, share_min, share_max):
    choice = SyncChoice()
    kernel = cycle(kernel_ms)
    thread = cycle(thread_ms)
    thread_count = 0
    for _ in range(1000):
        if choice.thread_count:
            thread_count += 1
            choice.note_thread_write(next(thread) / 1000)
        elif choice.note_kernel_sync(next(kernel) / 1000):
            choice.begin_turn()
    assert share_min <= thread_count / 1000 <= share_max
