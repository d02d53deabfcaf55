"""Pages: many keys, some at a time and all as of one revision, so that none has to be kept."""

from collections.abc import Iterator
from importlib import import_module
from typing import Final

from etcdpy.ctl.client.connection import Client
from etcdpy.ctl.messages import KeyValue, RangeAnswer
from etcdpy.pb.requests import RangeRequest

#: So many keys are asked for at first: fewer are one request.
_FIRST: Final = 500
#: etcd looks at all keys that are left for each page, so that small pages would take long.
_PAGE_MAX: Final = 20_000
#: What a page is to have: the next one's keys are as large as this one's, more or less.
_PAGE_BYTES: Final = 4 * 1024 * 1024
#: For more keys `ManyKeys` is worth its loading.
_MANY: Final = 5_000


class Key(KeyValue):
    """A key whose value was not asked for."""

    fields = tuple(field for field in KeyValue.fields if field[1] != "value")


class KeysAnswer(RangeAnswer):
    """Keys without values."""

    fields = tuple(
        (number, name, (Key,) if name == "kvs" else kind)
        for number, name, kind in RangeAnswer.fields
    )


def ask(client: Client, request: RangeRequest, expected: int = 0) -> RangeAnswer:
    """Return the answer to one request; `expected`: so many keys come now or later.

    Raises: CallError.
    """
    kind: type[RangeAnswer] = KeysAnswer if request.keys_only else RangeAnswer
    if expected > _MANY:
        kind = import_module("etcdpy.ctl.client.large_range").ManyKeys
    return client.call("KV/Range", request.encode(), kind)


def pages(
    client: Client, request: RangeRequest, *, is_for_json: bool = False
) -> Iterator[RangeAnswer]:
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
        answer = ask(client, request, expected)
        yield answer
        found = len(answer.kvs)
        if not answer.more or found == left:
            return
        left = left and left - found
        expected = 0 if is_for_json else left or answer.count - found
        request.revision = request.revision or answer.header.revision
        request.select(answer.kvs[-1].key + b"\0", request.range_end)
        size = max(1, min(_PAGE_MAX, found * _PAGE_BYTES // answer.size_bytes))
