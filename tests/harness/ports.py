"""Allocates loopback ports that no other test run, worker or outgoing connection will use.

A member's port is free while it restarts, and no other test may pick it then. Each process
therefore takes its ports from blocks that it locks, for its lifetime, in a directory shared by the
user's test runs. No block overlaps the ephemeral port range.
"""

import atexit
import contextlib
import fcntl
import functools
import os
import socket
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import IO

EPHEMERAL = Path("/proc/sys/net/ipv4/ip_local_port_range")
#: IANA's ephemeral port range, which other operating systems use.
EPHEMERAL_ELSEWHERE = range(49152, 65536)
#: Lower ports belong to well-known services.
PORT_LOW = 10000
PORT_END = 65536
#: Left free, so that the Procfile can run beside the tests.
PORTS_OF_PROCFILE = frozenset({22379, 22380, 32379, 32380})
#: Enough for any one test, and few enough that every worker on a large machine gets a block.
BLOCK_PORTS = 100
#: A port is reused only after this many blocks have been used up.
BLOCKS_PER_PROCESS = 3


class NoPortError(Exception):
    """All ports are taken. The message gives the reason."""


class PortBlocks:
    """The port blocks that one process has locked."""

    def __init__(self, directory: Path, ports: range, blocks_max: int = BLOCKS_PER_PROCESS) -> None:
        """Blocks of `ports` are locked on demand in `directory`, which all runs share."""
        self._directory = directory
        self._ports = ports
        self._blocks_max = blocks_max
        self._locks: list[IO[bytes]] = []
        self._blocks: list[range] = []
        self._drawn = 0

    def draw(self) -> int:
        """Return a free port. Ports repeat only after all others have been used.

        Raises: NoPortError.
        """
        for _ in range(BLOCK_PORTS * (self._blocks_max + 1)):
            port = self._next()
            if port not in PORTS_OF_PROCFILE and is_free(port):
                return port
        raise NoPortError(f"something else uses all ports of {self._blocks}")

    def close(self) -> None:
        """Release the locks."""
        for lock in self._locks:
            lock.close()
        self._locks.clear()
        self._blocks.clear()

    def _next(self) -> int:
        number, offset = divmod(self._drawn, BLOCK_PORTS)
        is_new = number == len(self._blocks)
        if is_new and (number == self._blocks_max or not self._lock_one()):
            number = 0
            self._drawn = offset
        self._drawn += 1
        return self._blocks[number][offset]

    def _lock_one(self) -> bool:
        """Lock one more block; return whether one was available.

        Raises: NoPortError if this process has none at all.
        """
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for block in self._all_blocks():
            lock = (self._directory / f"{block.start}").open("ab")
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError:
                lock.close()
                continue
            self._locks.append(lock)
            self._blocks.append(block)
            return True
        if not self._blocks:
            raise NoPortError(f"other test runs hold all ports: see the locks in {self._directory}")
        return False

    def _all_blocks(self) -> Iterator[range]:
        for start in range(self._ports.start, self._ports.stop - BLOCK_PORTS + 1, BLOCK_PORTS):
            yield range(start, start + BLOCK_PORTS)


def is_free(port: int) -> bool:
    """Return whether a server could listen at this loopback port now."""
    with socket.socket() as probe, contextlib.suppress(OSError):
        probe.bind(("127.0.0.1", port))
        return True
    return False


def ports_to_listen_at(ephemeral: range) -> range:
    """Return the larger of the port ranges below and above the ephemeral range."""
    below = range(PORT_LOW, max(PORT_LOW, min(ephemeral.start, PORT_END)))
    above = range(min(PORT_END, max(PORT_LOW, ephemeral.stop)), PORT_END)
    return max(below, above, key=len)


def read_ephemeral(path: Path = EPHEMERAL) -> range:
    """Return this system's ephemeral port range."""
    try:
        low, high = path.read_text().split()
    except FileNotFoundError:
        return EPHEMERAL_ELSEWHERE
    return range(int(low), int(high) + 1)


_DRAWING = threading.Lock()


@functools.cache
def _own() -> PortBlocks:
    """Return the blocks of this process, which stay locked until it exits."""
    directory = Path(tempfile.gettempdir()) / f"etcdpy-test-ports-{os.getuid()}"
    blocks = PortBlocks(directory, ports_to_listen_at(read_ephemeral()))
    atexit.register(blocks.close)  # otherwise Python warns of the open lock files
    return blocks


def free_port() -> int:
    """Return a loopback port that is reserved for this process. Raises: NoPortError."""
    with _DRAWING:  # two threads must not both create the blocks
        return _own().draw()
