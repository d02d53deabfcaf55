"""Simulates another program that fills a member's disk at a chosen step, and keeps it full.

It runs inside the member, so that it can act just before a file operation. The test arms it by
writing a trigger file elsewhere, and stops it by removing that file.
"""

import os
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from etcdpy.store.directory.reserve import ReservingFiles
from etcdpy.store.disk.files import OsFiles
from tests.harness.loop_disk import BLOCK_BYTES, LoopDisk
from tests.harness.process import Kind, Member


class Filler:
    """The test's handle on the filler. Create it before the member starts."""

    def __init__(self, member: Member, disk: LoopDisk) -> None:
        self._trigger = member.directory / "trigger"
        self._mark = member.directory / "filled"
        self._disk = disk
        arguments = member.arguments
        constants = member.constants
        member.constants = {}  # only a member forked from a template accepts them

        def with_filler() -> list[str]:
            own = [str(self._trigger), str(self._mark), str(disk.path / "ballast")]
            settings = ",".join(f"{name}={value}" for name, value in constants.items())
            flags = arguments()[len(Kind.ETCDPY.command()) :]
            return [sys.executable, "-m", __name__, *own, settings, *flags]

        member.arguments = with_filler

    def arm(self, suffix: str, skipped_count: int = 0) -> None:
        """Fill the disk before an operation on a file with this suffix, skipping the first few."""
        temporary = self._trigger.with_suffix(".tmp")
        temporary.write_text(f"{suffix}\n{skipped_count}")
        temporary.replace(self._trigger)

    @property
    def has_filled(self) -> bool:
        """Whether the chosen step has been reached."""
        return self._mark.exists()

    def stop(self) -> None:
        """Stop the filler, and remove its file."""
        self._trigger.unlink()
        self._disk.free()


def _fill(ballast: Path) -> None:
    with ballast.open("ab") as file:
        step_bytes = 1 << 30
        while step_bytes >= BLOCK_BYTES:
            try:
                os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step_bytes)
            except OSError:
                step_bytes //= 2


def _install(trigger: Path, mark: Path, ballast: Path) -> None:
    lock = threading.Lock()
    seen = []

    def before(path: str) -> None:
        with lock, suppress(FileNotFoundError):
            suffix, skipped_count = trigger.read_text().split("\n")
            if path.endswith(suffix):
                seen.append(path)
            if len(seen) > int(skipped_count) or mark.exists():
                _fill(ballast)
                mark.touch()
                if not trigger.exists():  # the test has stopped the program meanwhile
                    ballast.unlink()

    def wrap(name: str, path_of: Callable[[Any], str]) -> None:
        operation = getattr(ReservingFiles, name)

        def wrapped(files: OsFiles, place: Any, *arguments: Any) -> Any:
            before(path_of(place))
            return operation(files, place, *arguments)

        setattr(ReservingFiles, name, wrapped)

    wrap("create", str)
    wrap("write", lambda handle: os.readlink(f"/proc/self/fd/{handle}"))


def _main() -> None:
    import importlib
    import runpy

    *paths, settings = sys.argv[1:5]
    del sys.argv[1:5]
    for setting in filter(None, settings.split(",")):
        name, _, value = setting.partition("=")
        module, _, constant = name.rpartition(".")
        setattr(importlib.import_module(module), constant, int(value))
    _install(*map(Path, paths))
    runpy.run_module("etcdpy", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _main()
