"""Paginated Range requests, which read many keys at one revision without holding all in memory."""

from collections.abc import Iterator
from typing import Final

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.client.core.paging import Pager
from etcdpy.pb.messages.kv import KeyValue, RangeResponse
from etcdpy.pb.requests import RangeRequest

#: Above this many keys, the faster decoding of `LargeRangeResponse` outweighs the time to import
#: its module.
_LARGE_RANGE_KEYS: Final = 5_000


class Key(KeyValue):
    """A key whose value was not requested."""

    fields = tuple(
        (number, name, kind) for number, name, kind in KeyValue.fields if name != "value"
    )


class KeysOnlyResponse(RangeResponse):
    """The response to a `keys_only` request."""

    fields = tuple(
        (number, name, (Key,) if name == "kvs" else kind)
        for number, name, kind in RangeResponse.fields
    )


def fetch_range(client: Client, request: RangeRequest, expected: int = 0) -> RangeResponse:
    """Send one Range request. Raises: CallError.

    `expected` is the estimated number of keys left to read. Above `_LARGE_RANGE_KEYS`, a faster
    decoder is used.
    """
    kind: type[RangeResponse] = KeysOnlyResponse if request.keys_only else RangeResponse
    if expected > _LARGE_RANGE_KEYS:
        from etcdpy.cli.etcdctl.client import large_range

        kind = large_range.LargeRangeResponse
    return client.call("KV/Range", request.encode(), kind)


def pages(
    client: Client, request: RangeRequest, *, is_for_json: bool = False
) -> Iterator[RangeResponse]:
    """Yield the requested range page by page, in key order. This modifies `request`.

    Use `fetch_range` for any other order. With `is_for_json`, the pages can be printed as JSON, at
    the cost of slower decoding. All pages are read at the revision of the first.
    Raises: CallError if a request fails, for example because that revision has been compacted.
    """
    pager = Pager(request)
    expected = 0
    while True:
        response = fetch_range(client, request, expected)
        yield response
        key_count = len(response.kvs)
        if not response.more:
            return
        last_key = response.kvs[-1].key
        if not pager.advance(response.header.revision, last_key, key_count, response.size_bytes):
            return
        if not is_for_json:
            expected = pager.left_count or response.count - key_count
