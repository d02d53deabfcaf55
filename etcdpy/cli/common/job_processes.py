"""Finds and signals the processes of a command that runs under a lock.

A process group of its own would cut the command off from the terminal, so its processes are looked
up in /proc. The kernel reuses process IDs, so a process is known by its ID and its start time.
"""

import os
import resource
import signal
import time
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from etcdpy.base.system.process_stat import read_stat

_POLL_S: Final = 0.02
#: A machine that starts processes without a pause must not keep one search from ending.
_LISTINGS_MAX: Final = 20
#: Linux has not enforced this limit since 2.4, so its value can serve as a mark.
_RLIMIT_LOCKS: Final = 10
_MARK_MIN: Final = 2**32


class Process(NamedTuple):
    """One process, which no later owner of its ID equals."""

    pid: int
    start_ticks: int


class JobProcesses:
    """The processes of one command.

    `entries` are the `NAME=value` that were added to its environment and to no other. They identify
    the processes whose parent has exited, unless those have left `session` or run under `nohup`.
    So does a resource limit, which is inherited even by a process that clears its environment.
    """

    def __init__(self, entries: Iterable[bytes], session: int) -> None:
        self.entries = frozenset(entries)
        self.session = session
        self._known = set[Process]()
        self._mark = _MARK_MIN + zlib.crc32(b"\0".join(sorted(self.entries)))

    @contextmanager
    def marking(self) -> Iterator[None]:
        """Give the marking limit to the processes that start meanwhile, if the system allows it."""
        before = None
        if hasattr(resource, "prlimit"):  # only Linux has it
            with suppress(OSError, ValueError):  # the hard limit is too low
                _, hard_limit = resource.prlimit(0, _RLIMIT_LOCKS)
                before = resource.prlimit(0, _RLIMIT_LOCKS, (self._mark, hard_limit))
        try:
            yield
        finally:
            if before is not None:
                resource.prlimit(0, _RLIMIT_LOCKS, before)

    def add(self, process: Process) -> None:
        """Count a process and its descendants as part of the command."""
        self._known.add(process)

    def find(self) -> set[Process]:
        """Return the processes that are still running. Without /proc, there are none."""
        parents = dict[Process, int]()
        running = set[Process]()
        for process, parent in _walk_processes():
            parents[process] = parent
            if process in self._known or self._is_marked(process.pid):
                running.add(process)
        while True:
            pids = {process.pid for process in running}
            children = {process for process, parent in parents.items() if parent in pids} - running
            if not children:
                return running
            running |= children

    def stop(self, grace_s: float) -> None:
        """Send SIGTERM, and after `grace_s` SIGKILL to the processes that are left."""
        end_s = time.monotonic() + grace_s
        running = self._find_and_remember()
        send(running, signal.SIGTERM)
        while running and (left_s := end_s - time.monotonic()) > 0:
            time.sleep(min(_POLL_S, left_s))
            running = self._find_and_remember()
        # A process can start another between the search and the signal.
        killed = set[Process]()
        while running := self._find_and_remember() - killed:
            send(running, signal.SIGKILL)
            killed |= running

    def _find_and_remember(self) -> set[Process]:
        """Like `find`, and keep track of the processes after their parents have ended."""
        self._known = self.find()
        return set(self._known)

    def _is_marked(self, pid: int) -> bool:
        try:
            if os.getsid(pid) != self.session:
                return False
            if not self.entries <= _read_environment(pid) and _read_mark(pid) != self._mark:
                return False
            return signal.getsignal(signal.SIGHUP) == signal.SIG_IGN or not _ignores_hangup(pid)
        except OSError:  # it has ended, or belongs to another user
            return False


def identify(pid: int) -> Process | None:
    """Return the process that has an ID now, or None if there is none, or no /proc."""
    stat = read_stat(f"/proc/{pid}")
    return None if stat is None else Process(pid, stat.start_ticks)


def send(processes: Iterable[Process], number: int) -> None:
    """Send a signal to those of the processes that still exist and accept it."""
    # Parents come first, so that a shell starts no new children.
    for process in sorted(processes, key=lambda process: (process.start_ticks, process.pid)):
        with suppress(ProcessLookupError, PermissionError):
            _send_to(process, number)


def _send_to(process: Process, number: int) -> None:
    # A descriptor stays bound to its process, so the ID cannot change hands after the check.
    descriptor = None
    if hasattr(os, "pidfd_open") and hasattr(signal, "pidfd_send_signal"):
        with suppress(OSError):  # Linux before 5.3 and some sandboxes lack the call
            descriptor = os.pidfd_open(process.pid)
    if descriptor is None:
        if identify(process.pid) == process:
            os.kill(process.pid, number)
        return
    try:
        if identify(process.pid) == process:
            signal.pidfd_send_signal(descriptor, number)
    finally:
        os.close(descriptor)


def _walk_processes() -> Iterator[tuple[Process, int]]:
    """Yield each running process with the ID of its parent.

    A listed process can start a child and exit before the caller has examined it, which would make
    a job seem to have ended. So /proc is listed again until it has no new process.
    """
    if not os.path.exists("/proc/self/stat"):
        return
    seen = set[str]()
    for _ in range(_LISTINGS_MAX):
        names = set(filter(str.isdigit, os.listdir("/proc"))) - seen
        if not names:
            return
        seen |= names
        for name in names:
            stat = read_stat(f"/proc/{name}")
            # The state is that of the first thread, which the others can outlive.
            if stat is not None and (stat.state != b"Z" or stat.threads_count > 1):
                yield Process(int(name), stat.start_ticks), stat.parent_id


def _ignores_hangup(pid: int) -> bool:
    with open(f"/proc/{pid}/status", "rb") as file:
        for line in file:
            if line.startswith(b"SigIgn:"):
                ignored_mask = int(line.split()[1], 16)  # its lowest bit is for signal 1
                return bool(ignored_mask & (1 << (signal.SIGHUP - 1)))
    return False


def _read_mark(pid: int) -> int | None:
    if not hasattr(resource, "prlimit"):
        return None
    soft_limit, _ = resource.prlimit(pid, _RLIMIT_LOCKS)
    return soft_limit


def _read_environment(pid: int) -> set[bytes]:
    """Return a process's variables. They are unreadable once its first thread has ended."""
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            return set(file.read().split(b"\0"))
    except OSError:
        return set()
