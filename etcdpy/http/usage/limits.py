"""Rate limits per client: a token bucket for each, and the delay of rejections.

A bucket is stored as the time at which it is full again, so it needs no timer, and a full bucket
can be forgotten.

A client that retries at once would keep the member as busy with rejections as it was with
requests. Rejections are therefore delayed, and each client gets them at the rate of its limit.
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import Final

from etcdpy.http.usage.clients import Client

#: The longest delay of a rejection. Clients usually wait several seconds for a response.
DELAY_S_MAX: Final = 1.0
#: The shortest delay, so that a client with a high limit cannot get as many rejections.
DELAY_S_MIN: Final = 0.01
#: Beyond this many delayed rejections, of under a kilobyte each, further ones are sent at once.
DELAYED_MAX: Final = 10_000
#: The number of buckets at which half of them are evicted, which takes about a millisecond.
BUCKETS_MAX: Final = 4096


class Bucket:
    """The requests that one client may still make."""

    __slots__ = ("full_s", "interval_s", "rejected_s", "slack_s")

    def __init__(self, rate: int, burst: int) -> None:
        self.interval_s = 1 / rate
        # A full bucket admits one request, and `burst - 1` more within the slack. A margin of a
        # thousandth of an interval keeps rounding from losing the last of them.
        self.slack_s = ((burst or rate) - 0.999) * self.interval_s
        self.full_s = 0.0  # when all tokens are back
        self.rejected_s = 0.0  # when the latest rejection is sent


def _urgency_of(entry: tuple[Client, Bucket]) -> float:
    """Return a sort key that is highest for the buckets that are empty or were so most recently."""
    _, bucket = entry
    if not bucket.rejected_s:
        return bucket.full_s
    return max(bucket.full_s, bucket.rejected_s) + bucket.slack_s + 2 * bucket.interval_s


class RateLimiter:
    """The rate limits of one member.

    `rejected_count` counts the rejections by API, `postponed_count` the watch requests that had to
    wait, and `delayed_count` the rejections that have not been sent yet.
    """

    __slots__ = (
        "_buckets", "_burst", "_clock", "_loop", "_named", "_rate", "delayed_count",
        "postponed_count", "rejected_count",
    )  # fmt: skip

    def __init__(
        self,
        rate: int,
        burst: int,
        overrides: Mapping[Client, int],
        loop: asyncio.AbstractEventLoop,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """A rate is in requests per second, and 0 is no limit. A `burst` of 0 is a second's
        worth.
        """
        self._rate = rate
        self._burst = burst
        self._loop = loop
        self._clock = clock
        self._named: dict[Client, Bucket | None] = {  # never evicted
            client: Bucket(own, burst) if own else None for client, own in overrides.items()
        }
        self._buckets: dict[Client, Bucket] = {}
        self.rejected_count = {"v2": 0, "v3": 0}
        self.postponed_count = 0
        self.delayed_count = 0

    def _find_bucket(self, client: Client) -> Bucket | None:
        """Return a client's bucket, or None if it has no limit."""
        bucket = self._buckets.get(client)
        if bucket is not None:
            return bucket
        if client in self._named or not self._rate:
            return self._named.get(client)
        if len(self._buckets) >= BUCKETS_MAX:
            entries = sorted(self._buckets.items(), key=_urgency_of)
            self._buckets = dict(entries[BUCKETS_MAX // 2 :])
        bucket = self._buckets[client] = Bucket(self._rate, self._burst)
        return bucket

    def take_token(self, client: Client) -> bool:
        """Take a token for a request; return False if the client has none left."""
        bucket = self._find_bucket(client)
        if bucket is None:
            return True
        now_s = self._clock()
        if bucket.full_s - now_s > bucket.slack_s:
            return False
        bucket.full_s = max(bucket.full_s, now_s) + bucket.interval_s
        return True

    def reject_later(
        self, client: Client, api: str, reject: Callable[[], None], delay_s_max: float = DELAY_S_MAX
    ) -> None:
        """Call `reject` when it is the turn of a request that was not admitted."""
        self.rejected_count[api] += 1
        delay_s = self._next_delay_s(client, min(delay_s_max, DELAY_S_MAX))
        if self.delayed_count >= DELAYED_MAX:
            reject()
        else:
            self.delayed_count += 1
            self._loop.call_later(delay_s, self._reject, reject)

    def _reject(self, reject: Callable[[], None]) -> None:
        self.delayed_count -= 1
        reject()

    def retry_later(self, client: Client, retry: Callable[[], None]) -> None:
        """Call `retry` at the turn of a request that was not admitted and cannot be rejected."""
        self.postponed_count += 1
        self._loop.call_later(self._next_delay_s(client, DELAY_S_MAX), retry)

    def _next_delay_s(self, client: Client, delay_s_max: float) -> float:
        """Return the delay that spaces a client's rejections one token apart."""
        bucket = self._find_bucket(client)
        now_s = self._clock()
        assert bucket is not None
        turn_s = max(bucket.rejected_s, now_s) + bucket.interval_s
        bucket.rejected_s = min(turn_s, now_s + DELAY_S_MAX)
        return min(max(turn_s - now_s, DELAY_S_MIN), delay_s_max)
