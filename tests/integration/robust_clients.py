"""Runs the workload of `tests.robustness` beside the threads of a test with real members."""

import asyncio
from collections.abc import Iterable
from pathlib import Path
from threading import Thread

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind
from tests.integration.sessions import Targets
from tests.robustness import Traffic, Workload, check, check_log, read_log

PREFIX = b"robust/"
#: Members need this flag, or they send a progress notification only every ten minutes.
NOTIFY = ("--experimental-watch-progress-notify-interval", "200ms")


class RobustClients:
    """The cluster's only v3 clients, on an event loop in their own thread. Always call `close`."""

    def __init__(self, targets: Targets, seed: str, pace_s: float, traffic: Traffic) -> None:
        traffic = traffic._replace(is_strict=True, has_long_watches=True)
        self.workload = Workload(lambda: [t.url for t in targets()], seed, PREFIX, pace_s, traffic)
        self.history = self.workload.history
        self._until = asyncio.Event()
        self._loop = asyncio.new_event_loop()
        self.thread = Thread(target=self._loop.run_forever, name="robustness", daemon=True)
        self.thread.start()
        self._running = asyncio.run_coroutine_threadsafe(self.workload.run(self._until), self._loop)

    def acknowledged_count(self) -> int:
        """Return how many requests have succeeded."""
        return sum(call.response is not None for call in self.history.calls)

    def finish(self, deadline_s: float = DEADLINE_S) -> None:
        """End the workload on a healthy cluster."""
        self._end_requests()
        asyncio.run_coroutine_threadsafe(self.workload.finish(deadline_s), self._loop).result()

    def check(self, kind: Kind, data_dirs: Iterable[Path] = ()) -> int:
        """Check the history and the logs of stopped members; return the revisions replayed.

        Raises: AssertionError.
        """
        check(self.history, kind)
        count = 0
        for data_dir in data_dirs:
            segments = sorted(data_dir.glob("member/log/*.segment"))
            try:
                count += check_log(self.history, read_log(map(Path.read_bytes, segments)))
            except AssertionError as error:
                raise AssertionError(f"the log in {data_dir}: {error}") from error
        return count

    def close(self) -> None:
        """Stop the workload and the thread."""
        try:
            self._end_requests()
            asyncio.run_coroutine_threadsafe(self.workload.close(), self._loop).result()
        finally:
            self._loop.call_soon_threadsafe(self._loop.stop)
            self.thread.join()
            self._loop.close()

    def _end_requests(self) -> None:
        self._loop.call_soon_threadsafe(self._until.set)
        self._running.result()
