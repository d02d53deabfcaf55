"""The real flusher on the real file system."""

import errno
import os
import select
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.store.disk.flusher import KernelFlusher
from tests.harness.deadlines import DEADLINE_S


@pytest.fixture
def flusher() -> Iterator[KernelFlusher]:
    flusher = KernelFlusher.create()
    if flusher is None:
        pytest.skip("this system has no asynchronous fdatasync")
    yield flusher
    flusher.close()


@pytest.fixture
def handle(tmp_path: Path) -> Iterator[int]:
    handle = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    os.write(handle, b"12345")
    yield handle
    os.close(handle)


def is_signalled(flusher: KernelFlusher, within_s: float) -> bool:
    return bool(select.select([flusher.fileno()], [], [], within_s)[0])


def test_each_flush_signals_its_completion_once(flusher: KernelFlusher, handle: int) -> None:
    assert not is_signalled(flusher, 0)
    for _ in range(20):
        os.write(handle, b"x" * 5000)
        flusher.begin(handle)
        assert is_signalled(flusher, DEADLINE_S)
        flusher.end()
        assert not is_signalled(flusher, 0)


def test_an_invalid_file_is_rejected_at_once(flusher: KernelFlusher, handle: int) -> None:
    closed = os.dup(handle)
    no_file = os.eventfd(0)
    os.close(closed)
    for bad, number in ((closed, errno.EBADF), (no_file, errno.EINVAL)):
        with pytest.raises(OSError, match=os.strerror(number)) as caught:
            flusher.begin(bad)
        assert caught.value.errno == number
    os.close(no_file)
    assert not is_signalled(flusher, 0)
    flusher.begin(handle)
    assert is_signalled(flusher, DEADLINE_S)
    flusher.end()


def test_a_disk_error_is_raised_on_completion(
    flusher: KernelFlusher, handle: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    flusher.begin(handle)
    assert is_signalled(flusher, DEADLINE_S)
    monkeypatch.setattr("etcdpy.store.disk.flusher._EVENT", _Refusing)
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)) as caught:
        flusher.end()
    assert caught.value.errno == errno.ENOSPC


class _Refusing:
    @staticmethod
    def unpack(event: object) -> tuple[int, int, int, int]:
        return 0, 0, -errno.ENOSPC, 0


def test_wait_flushes_synchronously(flusher: KernelFlusher, handle: int) -> None:
    closed = os.dup(handle)
    os.close(closed)
    flusher.wait(handle)
    with pytest.raises(OSError, match=os.strerror(errno.EBADF)):
        flusher.wait(closed)
    assert not is_signalled(flusher, 0)


def test_closing_during_a_flush_releases_the_descriptor(handle: int) -> None:
    flusher = KernelFlusher.create()
    if flusher is None:
        pytest.skip("this system has no asynchronous fdatasync")
    before = set(os.listdir("/proc/self/fd"))
    flusher.begin(handle)
    flusher.close()
    assert len(before - set(os.listdir("/proc/self/fd"))) == 1


def test_there_is_no_flusher_on_an_unknown_architecture(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(os, "uname", lambda: os.uname_result(("Linux", "", "", "", "vax")))
    assert KernelFlusher.create() is None


def test_nothing_leaks_when_no_descriptor_is_available(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: int) -> int:
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    before = count_contexts()
    flusher = KernelFlusher.create()
    if flusher is None:
        pytest.skip("this system has no asynchronous fdatasync")
    assert count_contexts() == before + 1
    flusher.close()
    monkeypatch.setattr(os, "eventfd", refuse)
    assert KernelFlusher.create() is None
    assert count_contexts() == before


def count_contexts() -> int:
    """Return the number of this process's kernel AIO contexts. Each is a separate mapping."""
    return Path("/proc/self/maps").read_text().count("/[aio]")
