"""What a process of ours asks of the system: descriptors, threads, signals, and its end.

A member, a proxy and a gateway ask for the same.  A graceful stop ends by the very signal that
asked for it, so that whoever waits sees what it expects; as PID 1 it exits with 0.
Source: spec/v2/cluster.md section 11.
"""

import asyncio
import logging
import os
import resource
import signal
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

import uvloop

from etcdpy.base import blocks, logs, signals
from etcdpy.base.errors import ConfigError
from etcdpy.base.logs import NOTICE
from etcdpy.base.processors import usable_count
from etcdpy.base.tasks import supervising

log = logging.getLogger("etcdpy.pkg.osutil")

#: The limit of descriptors in /proc/self/limits.
OPEN_FILES = "Max open files"
#: File descriptors that clients never get; etcd's number.
RESERVED_DESCRIPTORS = 150

#: Threads for what would hold up the loop: Python's own numbers, which it adds to and bounds what
#: the machine has.
THREADS_MORE, THREADS_MAX = 4, 32

_T = TypeVar("_T")
_SIGNAL_WORDS = {signal.SIGTERM: "terminated", signal.SIGINT: "interrupt"}


def is_compiled() -> bool:
    """Tell whether the hot modules are machine code (setup.py) or plain Python."""
    return not str(blocks.__file__).endswith(".py")


def get_limits(kind: int, name: str) -> tuple[int, int]:
    """Return the soft and the hard limit of one kind, which /proc knows by `name`."""
    try:
        return resource.getrlimit(kind)
    except OSError:  # a filter of system calls forbids to change them, by the same call
        lines = Path("/proc/self/limits").read_text().splitlines()
        words = next(line for line in lines if line.startswith(name)).removeprefix(name).split()
        soft, hard = (
            resource.RLIM_INFINITY if word == "unlimited" else int(word) for word in words[:2]
        )
        return soft, hard


def raise_descriptor_limit() -> int:
    """Allow as many descriptors as the system lets this process have; return how many."""
    soft, hard = get_limits(resource.RLIMIT_NOFILE, OPEN_FILES)
    if soft == hard:
        return hard
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    except (OSError, ValueError) as error:  # also where the hard limit is above `fs.nr_open`
        log.warning("cannot raise the limit of open files, going on with %d: %s", soft, error)
        return soft
    return hard


def client_descriptors() -> int:
    """Raise the limit of descriptors and return how many of them clients may have.

    Raises: ConfigError when the rest would not do for the log, the snapshots and some clients.
    """
    count = raise_descriptor_limit()
    if count <= RESERVED_DESCRIPTORS:
        raise ConfigError(
            f"file descriptor limit[{count}] of etcd process is too low, and should be set higher"
            f" than {RESERVED_DESCRIPTORS} to ensure internal usage"
        )
    return count - RESERVED_DESCRIPTORS


def catch_signals() -> "asyncio.Future[signal.Signals]":
    """Return what will be the signal that asks for a graceful stop; until now each ended us."""
    loop = asyncio.get_running_loop()
    asked: asyncio.Future[signal.Signals] = loop.create_future()
    for number in _SIGNAL_WORDS:
        loop.add_signal_handler(number, _note_signal, asked, number)
    return asked


def _note_signal(asked: "asyncio.Future[signal.Signals]", number: signal.Signals) -> None:
    """Ask for a graceful stop; a second signal ends the process at once, whatever it waits for."""
    if not asked.done():
        asked.set_result(number)
    for handled in _SIGNAL_WORDS:
        asyncio.get_running_loop().remove_signal_handler(handled)
        signals.exit_immediately_on(handled)


def log_signal(received: signal.Signals) -> None:
    """Say which signal ends us."""
    log.log(NOTICE, "received %s signal, shutting down...", _SIGNAL_WORDS[received])


def exit_by_signal(received: signal.Signals | None) -> int:
    """End as the signal would have ended us; returns the exit code where there was none."""
    if received is None:
        return 0
    # Shells and supervisors tell the two apart.
    signal.signal(received, signal.SIG_DFL)
    logs.finish()
    if os.getpid() == 1:  # which no signal of its own ends
        os._exit(0)  # not by way of Python's own end, which would free each node of the tree
    os.kill(os.getpid(), received)
    return 128 + received


def run_on_loop(main: Coroutine[Any, Any, _T]) -> _T:
    """Run a process of ours on its loop, whose threads go by the processors that we may use."""
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        threads_max = min(THREADS_MAX, usable_count() + THREADS_MORE)
        runner.get_loop().set_default_executor(ThreadPoolExecutor(threads_max, "asyncio"))
        with supervising(runner.get_loop()):
            return runner.run(main)
