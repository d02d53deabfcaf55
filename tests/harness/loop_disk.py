"""An ext4 file system on a loop device of its own, which a test can fill, stall and power off.

    with LoopDisk(directory) as disk:
        member = Member(Kind.ETCDPY, directory, data_dir=disk.path / "data").start()
        disk.stall(2.0)
        member.kill()
        disk.cut_power()

Freezing and shutting down apply to a whole file system, so both go through `_opened`, which rejects
any file system that is not backed by this disk's image. This file is also the program that thaws
and unmounts the disk when its owner closes it or dies, so it imports only the standard library.
"""

import errno
import fcntl
import os
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

#: From linux/fs.h and linux/ext4.h.
FIFREEZE = 0xC0045877
FITHAW = 0xC0045878
EXT4_IOC_SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = struct.pack("I", 2)
BLOCK_BYTES = 4096
FORMAT = ("-q", "-m", "0", "-b", str(BLOCK_BYTES), "-E", "nodiscard,lazy_journal_init=1")
#: No periodic journal commit and no implicit flush on rename, so that only a sync protects data.
#: The kernel detaches a device that was attached by `loop` when it is unmounted.
MOUNT = "loop,commit=600,noauto_da_alloc,noinit_itable"
#: A killed process releases its files a moment after its parent has seen it exit.
UNMOUNT_DEADLINE_S = 30.0
#: The kernel may detach the device a moment after it is unmounted.
DETACH_S = 1.0


class LoopDiskError(Exception):
    """The disk could not be created, or something else is mounted in its place."""


class LoopDisk:
    """A sparse image in `directory`, mounted at `path` between `open` and `close`."""

    def __init__(self, directory: Path, size_bytes: int = 64 << 20) -> None:
        self.path = directory.resolve() / "disk"
        self.image = directory.resolve() / "disk.img"
        self._ballast = self.path / "ballast"
        self._size_bytes = size_bytes
        self._janitor: subprocess.Popen[bytes] | None = None

    def open(self) -> Self:
        """Create and mount the disk. Raises: LoopDiskError where that is not permitted."""
        self.path.mkdir(parents=True)
        with self.image.open("xb") as image:
            image.truncate(self._size_bytes)
        # In its own session, so that it survives a signal to the test's process group.
        self._janitor = subprocess.Popen(
            [sys.executable, "-I", "-S", __file__, str(self.path), str(self.image)],
            stdin=subprocess.PIPE,
            start_new_session=True,
        )
        try:
            _run("mkfs.ext4", *FORMAT, str(self.image))
            self._mount()
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """Thaw, unmount and delete the disk."""
        if self._janitor is not None:
            janitor, self._janitor = self._janitor, None
            janitor.communicate()
            if janitor.returncode:
                raise LoopDiskError(f"{self.path} could not be unmounted")

    def __enter__(self) -> Self:
        return self if self._janitor is not None else self.open()

    def __exit__(self, *_: object) -> None:
        self.close()

    def fill(self, leave_bytes: int = 0) -> None:
        """Allocate all free space except `leave_bytes`, until `free` is called."""
        with _opened(self.path, self.image), self._ballast.open("ab") as ballast:
            step_bytes = self._size_bytes
            while step_bytes >= BLOCK_BYTES:
                try:
                    os.posix_fallocate(ballast.fileno(), self._ballast.stat().st_size, step_bytes)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step_bytes //= 2
            ballast.truncate(max(0, self._ballast.stat().st_size - leave_bytes))
            os.fsync(ballast.fileno())

    def free(self) -> None:
        """Return the space that `fill` allocated."""
        with _opened(self.path, self.image) as root:
            self._ballast.unlink(missing_ok=True)
            os.fsync(root)  # freed blocks can be reused only after a journal commit

    @contextmanager
    def stalled(self) -> Iterator[None]:
        """Block all writes, but not reads. A blocked process can't be killed until the end."""
        with _opened(self.path, self.image) as root:
            try:
                fcntl.ioctl(root, FIFREEZE)
                yield
            finally:
                _thaw(root)

    def stall(self, duration_s: float) -> None:
        """Block all writes for `duration_s`, and return afterwards."""
        with self.stalled():
            time.sleep(duration_s)

    def cut_power(self) -> None:
        """Drop all unsynced writes and mount the disk again. Kill its users first."""
        with _opened(self.path, self.image) as root:
            fcntl.ioctl(root, EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH)
            device = os.fstat(root).st_dev
        end_s = time.monotonic() + UNMOUNT_DEADLINE_S
        while _is_mounted(self.path, self.image):
            try:
                _run("umount", str(self.path))
            except LoopDiskError:
                if time.monotonic() > end_s:
                    raise
                time.sleep(0.05)
        end_s = time.monotonic() + DETACH_S
        while _is_backed_by(device, self.image) and time.monotonic() < end_s:
            time.sleep(0.05)
        # A mount namespace that another test has created meanwhile keeps the file system alive.
        # Mounting the image would then return that same file system, which is shut down. A copy
        # gets a new one.
        if _is_backed_by(device, self.image):
            copy = self.image.with_suffix(".copy")
            _run("cp", "--sparse=always", str(self.image), str(copy))
            copy.replace(self.image)
        self._mount()

    def _mount(self) -> None:
        _run("mount", "-t", "ext4", "-o", MOUNT, str(self.image), str(self.path))


def open_or_skip(directory: Path, size_bytes: int = 64 << 20) -> LoopDisk:
    """Return an open disk, or skip the calling test where loop devices are not permitted."""
    import pytest  # here, because the janitor runs without site-packages

    try:
        return LoopDisk(directory, size_bytes).open()
    except LoopDiskError as error:
        pytest.skip(f"this user can't mount ext4 on a loop device: {error}")


def _run(*command: str) -> None:
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    except OSError as error:
        raise LoopDiskError(f"{command[0]}: {error}") from error
    if done.returncode:
        raise LoopDiskError(f"{command[0]}: {done.stderr.strip()}")


def _is_backed_by(device: int, image: Path) -> bool:
    backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
    try:
        return backing.read_text() in (f"{image}\n", f"{image} (deleted)\n")
    except OSError:  # it is no loop device, or is being detached
        return False


def _is_mounted(path: Path, image: Path) -> bool:
    return path.exists() and _is_backed_by(path.stat().st_dev, image)


@contextmanager
def _opened(path: Path, image: Path) -> Iterator[int]:
    """Yield a descriptor of `path`. Raises: LoopDiskError unless `image` is mounted there."""
    root = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if not _is_backed_by(os.fstat(root).st_dev, image):
            raise LoopDiskError(f"{image} is not mounted at {path}")
        yield root
    finally:
        os.close(root)


def _thaw(root: int) -> None:
    try:
        fcntl.ioctl(root, FITHAW)
    except OSError as error:
        if error.errno != errno.EINVAL:  # it was not frozen
            raise


def _clean_up_after_owner(path: Path, image: Path) -> None:
    """Wait until the owner closes the pipe or dies, then thaw, unmount and delete the disk."""
    sys.stdin.buffer.read()
    if _is_mounted(path, image):
        with _opened(path, image) as root:
            _thaw(root)
        _run("umount", "--lazy", str(path))
    image.unlink(missing_ok=True)
    with suppress(OSError):
        path.rmdir()


if __name__ == "__main__":
    _clean_up_after_owner(Path(sys.argv[1]), Path(sys.argv[2]))
