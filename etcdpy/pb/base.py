"""The base classes of the requests that the state machine applies."""

from abc import abstractmethod
from typing import Final

from etcdpy.pb.interval import KeyInterval

#: Shared by all requests whose key has not been set yet.
_NO_KEY: Final = KeyInterval(b"")


class V3Request:
    """A decoded request.

    `is_canonical` is true if every release decodes the request's original bytes in the same way.
    Such bytes go into the Raft log unchanged; other requests are encoded again first.
    """

    __slots__ = ("is_canonical",)

    is_canonical: bool

    @abstractmethod
    def encode(self) -> bytes:
        """Return the encoded message."""


class KeyRangeRequest(V3Request):
    """A request that has `key` and `range_end`."""

    __slots__ = ("interval", "key", "range_end")

    interval: KeyInterval
    key: bytes
    range_end: bytes

    def select(self, key: bytes, range_end: bytes) -> None:
        """Set the key range, and keep `interval` consistent with it."""
        self.key = key
        self.range_end = range_end
        self.interval = KeyInterval(key, range_end) if key or range_end else _NO_KEY
