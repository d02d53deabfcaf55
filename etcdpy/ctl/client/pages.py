"""Pages: many keys, some at a time and all as of one revision, so that none has to be kept."""

from collections.abc import Iterator
from typing import Final

from etcdpy.ctl.client.connection import Client
from etcdpy.pb.messages.kv import KeyValue, RangeResponse
from etcdpy.pb.requests import RangeRequest

#: So many keys are asked for at first: fewer are one request.
_FIRST: Final = 500
#: etcd looks at all keys that are left for each page, so that small pages would take long.
_PAGE_MAX: Final = 20_000
#: What a page is to have: the next one's keys are as large as this one's, more or less.
_PAGE_BYTES: Final = 4 * 1024 * 1024
#: For more keys `LargeRangeResponse` is worth its loading.
_LARGE_RANGE_KEYS: Final = 5_000


class Key(KeyValue):
    """A key whose value was not asked for."""

    fields = tuple(field for field in KeyValue.fields if field[1] != "value")


class KeysOnlyResponse(RangeResponse):
    """Keys without values."""

    fields = tuple(
        (number, name, (Key,) if name == "kvs" else kind)
        for number, name, kind in RangeResponse.fields
    )


def fetch_range(client: Client, request: RangeRequest, expected: int = 0) -> RangeResponse:
    """Return the answer to one request; `expected`: so many keys come now or later.

    Raises: CallError.
    """
    kind: type[RangeResponse] = KeysOnlyResponse if request.keys_only else RangeResponse
    if expected > _LARGE_RANGE_KEYS:
        from etcdpy.ctl.client import large_range

        kind = large_range.LargeRangeResponse
    return client.call("KV/Range", request.encode(), kind)


def pages(
    client: Client, request: RangeRequest, *, is_for_json: bool = False
) -> Iterator[RangeResponse]:
    """Yield answers until all keys have come that the request, which is changed, asks for.

    They come in their order: one that wants another order needs `ask`.  `is_for_json`: they can be
    shown as JSON, which takes longer.
    The answers after the first are of its revision.  Raises: CallError, also when this revision
    is compacted meanwhile.
    """
    left, size, expected = request.limit, _FIRST, 0
    while True:
        if request.range_end:
            request.limit = min(size, left) if left else size
        response = fetch_range(client, request, expected)
        yield response
        found = len(response.kvs)
        if not response.more or found == left:
            return
        left = left and left - found
        expected = 0 if is_for_json else left or response.count - found
        request.revision = request.revision or response.header.revision
        request.select(response.kvs[-1].key + b"\0", request.range_end)
        size = max(1, min(_PAGE_MAX, found * _PAGE_BYTES // response.size_bytes))
