"""Runs collected tests in a fork of pytest, which saves its start and the collection."""

import multiprocessing
import os
import signal
import sys
import tempfile
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from enum import Enum, auto
from importlib import import_module
from itertools import zip_longest
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

import psutil
import pytest

from tools.mutants.switch import VARIABLE

FORK = multiprocessing.get_context("fork")
_PROCESS_EVENTS = {"os.fork", "os.forkpty", "os.posix_spawn", "os.system", "subprocess.Popen"}


class Stop(Enum):
    """Why a run ended before its last test had passed."""

    FAILURE = auto()  # also a crash or a hang
    PROCESS = auto()  # the test starts a process, which the run does not allow


class Test(NamedTuple):
    """A test, with the time that it took and the mutants that it reached."""

    item: pytest.Item
    duration_s: float
    reached: frozenset[int]


@contextmanager
def switches(count: int, on: Collection[int]) -> Iterator[dict[str, str]]:
    """Yield the environment variables of a run with these mutants on."""
    with tempfile.TemporaryDirectory(prefix="mutant-", ignore_cleanup_errors=True) as directory:
        file = Path(directory, "switches")
        file.write_bytes(bytes(byte for one in range(count) for byte in (one in on, 0)))
        yield {VARIABLE: str(file), "PYTEST_DEBUG_TEMPROOT": directory}


def take_reached(count: int) -> frozenset[int]:
    """Return the mutants that have been reached since the last call."""
    board = import_module("etcdpy._switch").board
    reached = frozenset(one for one in range(count) if board[2 * one + 1])
    for one in reached:
        board[2 * one + 1] = 0
    return reached


def run(
    timeouts_s: dict[pytest.Item, float], count: int, on: Collection[int], *, has_processes: bool
) -> tuple[list[Test], Stop | None]:
    """Run tests with some of `count` mutants on, and return those before the first that stops."""
    items = list(timeouts_s)
    passed = []
    reader, writer = FORK.Pipe(duplex=False)
    with switches(count, on) as variables, reader:
        child = FORK.Process(
            target=_Child(writer, count, has_processes).run, args=(items, variables)
        )
        with writer:
            child.start()
        try:
            for item in items:
                report = reader.recv() if reader.poll(timeouts_s[item]) else Stop.FAILURE
                if isinstance(report, Stop):
                    return passed, report
                passed.append(Test(item, *report))
        except EOFError:
            return passed, Stop.FAILURE
        finally:
            kill_with_descendants(child.pid)
            child.join()
    return passed, None


def kill_with_descendants(pid: int) -> None:
    """Kill a child of this process, and the processes that it has started."""
    with suppress(psutil.NoSuchProcess):
        process = psutil.Process(pid)
        process.suspend()  # so that it starts no further one
        for one in (*process.children(recursive=True), process):
            with suppress(psutil.NoSuchProcess):
                one.kill()


class _Child:
    """The fork, and its pytest plugin. It never exits, or its descendants could not be found."""

    def __init__(self, writer: Connection, count: int, has_processes: bool) -> None:
        self._writer = writer
        self._count = count
        self._has_processes = has_processes
        self._in_fixtures: frozenset[int] = frozenset()

    def run(self, items: Sequence[pytest.Item], variables: dict[str, str]) -> None:
        os.environ.update(variables)
        import_module("etcdpy._switch").attach()
        for descriptor in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), descriptor)
        items[0].config.pluginmanager.register(self)
        if not self._has_processes:
            sys.addaudithook(lambda name, _: name in _PROCESS_EVENTS and self._stop(Stop.PROCESS))
        for item, following in zip_longest(items, items[1:]):
            began_s = time.monotonic()
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            reached = self._in_fixtures | take_reached(self._count)
            self._writer.send((time.monotonic() - began_s, reached))
        self._stop(Stop.FAILURE)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> None:
        if call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
            self._stop(Stop.FAILURE)
        if call.when == "setup":  # later tests may share the fixture
            self._in_fixtures |= take_reached(self._count)

    def _stop(self, reason: Stop) -> None:
        self._writer.send(reason)
        os.kill(os.getpid(), signal.SIGSTOP)
