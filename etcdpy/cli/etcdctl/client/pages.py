"""Paginated Range requests, which read many keys at one revision without holding all in memory."""

from collections.abc import Iterator
from typing import Any, Final

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.client.core.paging import Pager
from etcdpy.pb.field_numbers import RANGE_RESPONSE_KVS
from etcdpy.pb.messages.kv import KeyValue, RangeResponse
from etcdpy.pb.requests import RangeRequest
from etcdpy.pb.wire import Reader

#: Above this many keys, the faster decoding of `LargeRangeResponse` outweighs the time to import
#: its module.
_LARGE_RANGE_KEYS: Final = 5_000
#: The number of pairs from which the number of keys in a response is estimated.
_SAMPLE_KEYS: Final = 100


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


class _AnySizeResponse(RangeResponse):
    """Chooses the decoder by the number of keys that have arrived."""

    @classmethod
    def read(cls, data: bytes) -> Any:
        """Decode a serialized Range response."""
        return _response_type(_estimate_key_count(data), RangeResponse).read(data)


def _estimate_key_count(data: bytes) -> int:
    """Return how many pairs a response has if all are as large as the first ones."""
    reader = Reader(data, "RangeResponse")
    sizes = list[int]()
    while len(sizes) < _SAMPLE_KEYS and reader.next():
        if reader.field == RANGE_RESPONSE_KVS:
            sizes.append(len(reader.bytes("kvs")))
        else:
            reader.skip()
    return len(data) * len(sizes) // (sum(sizes) or 1)


def _response_type(key_count: int, usual: type[RangeResponse]) -> type[RangeResponse]:
    if key_count <= _LARGE_RANGE_KEYS:
        return usual
    from etcdpy.cli.etcdctl.client import large_range

    return large_range.LargeRangeResponse


def fetch_range(client: Client, request: RangeRequest, expected: int | None = 0) -> RangeResponse:
    """Send one Range request. Raises: CallError.

    `expected` is the estimated number of keys left to read, or None to judge by the response.
    Above `_LARGE_RANGE_KEYS`, a faster decoder is used, whose pairs text-json cannot print.
    """
    if expected is None:
        return client.call("KV/Range", request.encode(), _AnySizeResponse)
    usual = KeysOnlyResponse if request.keys_only else RangeResponse
    return client.call("KV/Range", request.encode(), _response_type(expected, usual))


def pages(
    client: Client, request: RangeRequest, *, is_for_json: bool = False
) -> Iterator[RangeResponse]:
    """Yield the requested range page by page, in key order. This modifies `request`.

    Use `fetch_range` for any other order. With `is_for_json`, text-json can print the pages, at the
    cost of slower decoding. All pages are read at the revision of the first.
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
