"""Lets one test drive either the blocking or the asyncio client core."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from time import monotonic

from etcdpy.client.core.aio_session import AsyncSession
from etcdpy.client.core.aio_streams import AsyncWatcher
from etcdpy.client.core.pool import ChannelPool
from etcdpy.client.core.streams import Watcher
from tests.harness.deadlines import DEADLINE_S


class Threads:
    """A ChannelPool whose calls and watches run in other threads."""

    def __init__(self, *arguments):
        self.transport = ChannelPool(*arguments, has_tls=False)
        self._executor = ThreadPoolExecutor(8)
        self._channels = []

    def start(self, path, message=b"", timeout_s=DEADLINE_S):
        return self._executor.submit(self.transport.call, path, message, timeout_s=timeout_s)

    def watch(self, timeout_s):
        """Return a future for the first poll of a watch, and a function that closes the watch."""
        channel = self.transport.dedicate()
        self._channels.append(channel)

        def poll():
            with channel:
                watcher = Watcher(channel)
                watcher.add(b"", 0)
                return watcher.poll(monotonic() + timeout_s)

        return self._executor.submit(poll), channel.retire

    def interrupt(self):
        self.transport.close()

    def close(self):
        self.interrupt()
        self._executor.shutdown()


class Tasks:
    """An AsyncSession with the same interface, on a loop in another thread."""

    def __init__(self, *arguments):
        self.transport = AsyncSession(*arguments, has_tls=False)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()

    def start(self, path, message=b"", timeout_s=DEADLINE_S):
        return self._submit(self.transport.call(path, message, timeout_s=timeout_s))

    def watch(self, timeout_s):
        watcher = AsyncWatcher(self.transport)
        watcher.add(b"", 0)
        polled = self._submit(watcher.poll(monotonic() + timeout_s))
        return polled, lambda: self._loop.call_soon_threadsafe(watcher.close)

    def interrupt(self):
        self._submit(self.transport.close()).result()

    def close(self):
        self.interrupt()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        assert not asyncio.all_tasks(self._loop)
        self._loop.close()

    def _submit(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop)
