"""KeyRange: keys as they were at one revision, read as often as is wanted, and never kept."""

from collections.abc import Iterator
from typing import Self

from etcdpy.ctl.client.connection import Client
from etcdpy.ctl.client.pages import fetch_range, pages
from etcdpy.ctl.client.prefixes import prefix_end
from etcdpy.pb.messages.kv import KeyValue
from etcdpy.pb.requests import RangeRequest


class KeyRange:
    """A range of keys at a revision; `count` is how many there were."""

    def __init__(self, client: Client, key: bytes, end: bytes, revision: int = 0) -> None:
        """Revision 0 is now's.  Raises: CallError if there is no such revision."""
        self._client = client
        self._key, self._end = key, end
        request = self._request(revision)
        request.count_only = True
        response = fetch_range(client, request)
        self.revision = revision or response.header.revision
        self.count = response.count

    @classmethod
    def of_prefix(cls, client: Client, prefix: bytes, revision: int = 0) -> Self:
        """Return all keys that begin with a prefix.  Raises: CallError."""
        return cls(client, prefix or b"\0", prefix_end(prefix), revision)

    def read(self, *, keys_only: bool = False) -> Iterator[KeyValue]:
        """Yield them in order.  Raises: CallError."""
        request = self._request(self.revision)
        request.keys_only = keys_only
        for page in pages(self._client, request):
            yield from page.kvs

    def _request(self, revision: int) -> RangeRequest:
        request = RangeRequest(self._key, self._end)
        request.revision = revision
        return request
