"""The exact record of the large deletions that one member has proposed."""

import time
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.http.usage.clients import NAME_BYTES_MAX, Client
from etcdpy.pb.interval import NO_END, prefix_end

#: A deletion is large if it removes this many keys of one range or directory,
RANGE_KEYS_MIN: Final = 2
#: or this many keys that a transaction names or that share a lease.
LISTED_KEYS_MIN: Final = 10
#: A full record drops its least important quarter, but none of its newest quarter.
DELETIONS_MAX: Final = 1000
#: A longer key is truncated, which widens the range.
KEY_BYTES_MAX: Final = 256
KEPT_MS: Final = 24 * 3600 * 1000


class Deleter(NamedTuple):
    """The client of a request, and its IP address."""

    client: Client
    address: str


#: The deleter of an expired lease's keys.
NO_DELETER: Final = Deleter(Client("", b""), "")


class Deletion(NamedTuple):
    """One deletion. Its fields are flat, because members exchange it.

    `keys_count` and `revision` are 0 if the request timed out, and so may or may not have been
    applied. In v2, `key` is the directory with a final slash, and `revision` is the store's index.
    """

    time_ms: int
    api: str
    operation: str
    key: bytes
    range_end: bytes
    is_truncated: bool
    keys_count: int
    revision: int
    client_kind: str
    client_name: bytes
    client_api: str
    address: str


def importance_of(deletion: Deletion) -> tuple[bool, int, int]:
    """Return a sort key. An expiry is routine, so it comes after every client's deletion."""
    return bool(deletion.client_kind), deletion.keys_count, deletion.time_ms


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


class DeletionLog:
    """At most `DELETIONS_MAX` deletions of the last day."""

    def __init__(self, now_ms: Callable[[], int] = _now_ms) -> None:
        self.now_ms = now_ms
        self._deletions: list[Deletion] = []  # ends with the newest, in order

    def add(
        self, deleter: Deleter, api: str, operation: str, key_range: tuple[bytes, bytes], *,
        keys_count: int, revision: int, time_ms: int = 0,
    ) -> None:  # fmt: skip
        """Record a deletion, by default with the current time."""
        (key, range_end), ((kind, name, client_api), address) = key_range, deleter
        is_truncated = max(len(key), len(range_end)) > KEY_BYTES_MAX
        if len(range_end) > KEY_BYTES_MAX:
            range_end = prefix_end(range_end[:KEY_BYTES_MAX])
        if len(self._deletions) >= DELETIONS_MAX:
            self._evict()
        deletion = Deletion(
            time_ms or self.now_ms(), api, operation, key[:KEY_BYTES_MAX], range_end or NO_END,
            is_truncated, keys_count, revision, kind, name[:NAME_BYTES_MAX], client_api, address,
        )  # fmt: skip
        self._deletions.append(deletion)

    def select(self, since_ms: int, until_ms: int) -> list[Deletion]:
        """Return the deletions in `[since_ms, until_ms)`."""
        since_ms = max(since_ms, self.now_ms() - KEPT_MS)
        return [each for each in self._deletions if since_ms <= each.time_ms < until_ms]

    def _evict(self) -> None:
        """Make room, so that a flood of small deletions cannot displace a larger one."""
        quarter, oldest_ms = DELETIONS_MAX // 4, self.now_ms() - KEPT_MS
        older = [each for each in self._deletions[:-quarter] if each.time_ms >= oldest_ms]
        older.sort(key=importance_of)
        self._deletions = older[-2 * quarter :] + self._deletions[-quarter:]
