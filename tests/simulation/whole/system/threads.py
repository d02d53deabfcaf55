"""Stands in for `threading` and `queue`. Events, semaphores and pools are built on these."""

import sys
import threading
from collections import deque
from queue import Empty
from types import SimpleNamespace

from tests.simulation.whole.system import kernel
from tests.simulation.whole.system.kernel import KERNEL

#: A woken thread starts after a random time up to this, which varies the order of threads.
WAKE_S_MAX = 1e-4


class Condition:
    """Needs no lock, because a thread loses its turn only where it blocks."""

    def __init__(self, _lock=None):
        self._waiters = []

    def __enter__(self):
        return True

    def __exit__(self, *_):
        pass

    acquire = __enter__
    release = __exit__

    def wait(self, timeout=None) -> bool:
        if timeout is not None and timeout <= 0:
            return False  # the caller may hold a real lock, as `ThreadPoolExecutor.submit` does
        thread = KERNEL.thread
        self._waiters.append(thread)
        KERNEL.block(timeout)
        if is_late := thread in self._waiters:
            self._waiters.remove(thread)
        return not is_late

    def notify(self, n=1):
        for thread in self._waiters[:n]:
            KERNEL.wake(thread, KERNEL.random.random() * WAKE_S_MAX)
        del self._waiters[:n]

    def notify_all(self):
        self.notify(len(self._waiters))

    def _at_fork_reinit(self):
        pass


class Lock:
    def __init__(self):
        self._is_held = False
        self._released = Condition()

    def acquire(self, blocking=True, timeout=-1) -> bool:
        while self._is_held:
            if not blocking or not self._released.wait(None if timeout < 0 else timeout):
                return False
        self._is_held = True
        return True

    def release(self, *_):
        self._is_held = False
        self._released.notify()

    __enter__ = acquire
    __exit__ = release

    def locked(self) -> bool:
        return self._is_held

    def _at_fork_reinit(self):
        self._is_held = False


class SimpleQueue:
    def __init__(self):
        self._items = deque()
        self._arrived = Condition()

    def __class_getitem__(cls, _):
        return cls

    def put(self, item):
        self._items.append(item)
        self._arrived.notify()

    def get(self, block=True, timeout=None):
        while not self._items:
            if not block or not self._arrived.wait(timeout):
                raise Empty
        return self._items.popleft()

    def get_nowait(self):
        return self.get(block=False)

    def empty(self) -> bool:
        return not self._items


class Thread:
    def __init__(self, *, target, name="", args=(), daemon=None):
        self.name = name
        self.daemon = daemon
        self._target = target
        self._args = args
        self._ended = threading.Event()
        self._number = next(KERNEL.numbers)

    def __hash__(self):
        return self._number

    def start(self):
        kernel.Thread(kernel.current_process(), self._run)

    def _run(self):
        try:
            self._target(*self._args)
        except Exception:
            threading.excepthook(SimpleNamespace(thread=self, exc_value=sys.exception()))
        self._ended.set()

    def join(self, timeout=None):
        self._ended.wait(timeout)

    def is_alive(self) -> bool:
        return not self._ended.is_set()
