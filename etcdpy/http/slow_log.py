"""SlowLog: says which requests took too long, but not each of those that waited for the same."""

import logging
import time
from typing import Final

from etcdpy.base.durations import format_duration

log = logging.getLogger("etcdpy.etcdserver")

SAID_AGAIN_S: Final = 1.0


class SlowLog:
    """What is said of one kind of requests, at most once a second."""

    def __init__(self, limit_ns: int) -> None:
        """A request that takes longer than `limit_ns` is worth a line."""
        self.limit_ns = limit_ns
        self._said_s = -SAID_AGAIN_S
        self._unsaid_count = 0

    def say(self, request: str, took_ns: int) -> None:
        """Say that a request was slow, or count it for the next line."""
        now_s = time.monotonic()
        if now_s - self._said_s < SAID_AGAIN_S:
            self._unsaid_count += 1
            return
        unsaid, self._unsaid_count = self._unsaid_count, 0
        self._said_s = now_s
        log.warning(
            'request "%s" took too long (%s) to execute%s',
            request,
            format_duration(took_ns),
            f", and {unsaid} others before it" if unsaid else "",
        )
