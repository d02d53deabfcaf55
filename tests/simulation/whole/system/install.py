"""Puts the simulated system in place of the real one, for the rest of this interpreter's life."""

import asyncio
import fcntl
import os
import queue
import random
import signal
import socket
import ssl  # noqa: F401 - it must subclass the real socket
import sys
import threading
import time
from functools import partial

import bcrypt
import uvloop

from tests.simulation.whole.system import disks, threads
from tests.simulation.whole.system.kernel import KERNEL, current_process
from tests.simulation.whole.system.sockets import Selector, Socket

EPOCH_S = 1_800_000_000


class Task(asyncio.Task):
    """Hashed by age. A set of tasks would otherwise be ordered by their addresses."""

    __slots__ = ("_number",)

    def __hash__(self):
        if not hasattr(self, "_number"):
            self._number = next(KERNEL.numbers)
        return self._number


class Future(asyncio.Future):
    __slots__ = ("_number",)
    __hash__ = Task.__hash__


class Loop(asyncio.SelectorEventLoop):
    def __init__(self):
        super().__init__(Selector())
        self.set_task_factory(lambda loop, work, **options: Task(work, loop=loop, **options))
        self.time = KERNEL.steady_clock

    def create_future(self):
        return Future(loop=self)

    def add_signal_handler(self, number, callback, *arguments):
        handler = partial(self.call_soon_threadsafe, callback, *arguments)
        current_process().signal_handlers[number] = handler

    def remove_signal_handler(self, number):
        return current_process().signal_handlers.pop(number, None) is not None


class _Output:
    """Standard output or error. Each simulated process has its own."""

    def __init__(self, real):
        self._real = real

    def write(self, text: str) -> int:
        if KERNEL.thread is None:
            return self._real.write(text)
        current_process().write(text)
        return len(text)

    def __getattr__(self, name):
        return getattr(self._real, name)


def _when_simulated(simulated, real):
    def call(place, *arguments, **options):
        return (simulated if disks.is_simulated(place) else real)(place, *arguments, **options)

    return call


def _make_salt(_rounds: int = 0, prefix: bytes = b"2b") -> bytes:
    """bcrypt has its own source of randomness. The lowest cost saves real time."""
    return b"$%b$04$%b." % (prefix, KERNEL.random.randbytes(11).hex()[:21].encode())


def _find_epoch_s() -> float:
    return EPOCH_S + (current_process().machine.clock_error_s if KERNEL.thread else 0.0)


def replace_clocks_and_threads() -> None:
    """Call this before the programs are imported, because they may bind these names."""
    for name in ("monotonic", "perf_counter", "thread_time"):
        setattr(time, name, KERNEL.steady_clock)
        setattr(time, f"{name}_ns", lambda: int(KERNEL.steady_clock() * 1e9))
    time.process_time = lambda: 0.0
    time.time = lambda: _find_epoch_s() + KERNEL.clock()
    time.time_ns = lambda: int(_find_epoch_s() * 1e9) + int(KERNEL.clock() * 1e9)
    time.clock_gettime = lambda _: KERNEL.steady_clock()
    time.clock_gettime_ns = lambda _: time.monotonic_ns()
    time.sleep = KERNEL.sleep
    os.urandom = random._urandom = KERNEL.random.randbytes
    bcrypt.gensalt = _make_salt
    threading.Thread = threads.Thread
    threading.Lock = threads.Lock
    threading.Condition = threads.Condition
    queue.SimpleQueue = threads.SimpleQueue


def replace_the_rest(seed: int) -> None:
    """Start a run. From now on, the interpreter can only simulate."""
    KERNEL.random.seed(seed)
    random.seed(seed)
    seed_generator = random.Random.seed
    random.Random.seed = lambda self, a=None, *_: seed_generator(
        self, KERNEL.random.getrandbits(64) if a is None else a
    )
    socket.socket = Socket
    socket.socketpair = Socket.pair
    uvloop.new_event_loop = asyncio.events.new_event_loop = Loop
    for name, function in disks.FUNCTIONS.items():
        setattr(os, name, _when_simulated(function, getattr(os, name)))
    fcntl.flock = _when_simulated(disks.flock, fcntl.flock)
    del os.posix_fadvise, os.preadv  # hints for a page cache
    os.getpid = lambda: current_process().pid if KERNEL.thread else 0
    os.kill = lambda _pid, number: current_process().kill(-number)
    os._exit = lambda code: current_process().kill(code)
    signal.signal = lambda *_: None
    sys.stdout, sys.stderr = _Output(sys.stdout), _Output(sys.stderr)
