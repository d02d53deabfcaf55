"""The heap is trimmed after compactions have removed a lot, unless that pauses the member."""

import asyncio
import ctypes
import mmap
import platform
import threading
from pathlib import Path

import pytest

from etcdpy.cli.serve import heap_trimming
from etcdpy.cli.serve.heap_trimming import SLOW_S, STEP_BYTES, HeapTrimmer, find_malloc_trim
from tests.harness.local_member import run, until


class Heap:
    """Records the threads that trim it. Each call takes the next of `costs_s`, then no time."""

    def __init__(self, *costs_s):
        self.costs_s = list(costs_s)
        self.now_s = 0.0
        self.threads = []
        self.trimmer = HeapTrimmer(self.trim, lambda: self.now_s)

    def trim(self):
        self.now_s += self.costs_s.pop(0) if self.costs_s else 0
        self.threads.append(threading.current_thread())

    async def free_a_step(self):
        count = len(self.threads)
        self.trimmer.note_freed(STEP_BYTES)
        await until(lambda: len(self.threads) > count)


def test_the_heap_is_trimmed_in_a_thread_after_a_step_and_once_more_later(monkeypatch):
    monkeypatch.setattr(heap_trimming, "FOLLOW_UP_S", 0.001)

    async def test():
        heap = Heap()
        for count in (0, 2):
            heap.trimmer.note_freed(STEP_BYTES - 1)
            await asyncio.sleep(0.02)
            assert len(heap.threads) == count
            heap.trimmer.note_freed(1)
            await until(lambda count=count: len(heap.threads) == count + 2)
        assert threading.current_thread() not in heap.threads
        await heap.trimmer.stop()

    run(test)


def test_trimming_ends_after_two_slow_calls_in_a_row(caplog):
    async def test():
        heap = Heap(2 * SLOW_S, 0, 2 * SLOW_S, 2 * SLOW_S)
        for _ in range(4):
            assert not caplog.messages
            await heap.free_a_step()
        await until(lambda: "keeps freed memory for reuse" in caplog.text)
        heap.trimmer.note_freed(STEP_BYTES)
        await asyncio.sleep(0.02)
        assert len(heap.threads) == 4
        await heap.trimmer.stop()

    run(test)


def test_nothing_runs_without_malloc_trim(monkeypatch):
    monkeypatch.setattr(ctypes, "CDLL", lambda _name: object())

    async def test():
        trimmer = HeapTrimmer(find_malloc_trim())
        tasks = asyncio.all_tasks()
        trimmer.note_freed(STEP_BYTES)
        assert asyncio.all_tasks() == tasks
        await trimmer.stop()

    run(test)


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has malloc_trim")
def test_a_trim_releases_the_memory_between_allocations():
    def resident_bytes():
        return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE

    values = [b"v" * (20_000 + number % 7) for number in range(2_000)]
    values = values[::20]
    before_bytes = resident_bytes()
    find_malloc_trim()()
    assert before_bytes - resident_bytes() > 20_000_000
