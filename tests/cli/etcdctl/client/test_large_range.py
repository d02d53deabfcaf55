"""The protobuf library and our own decoder read a large Range response in the same way."""

from unittest import mock

import pytest

from etcdpy.cli.etcdctl.client.large_range import LargeRangeResponse
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.output.formats import to_json
from etcdpy.pb.messages.kv import KeyValue, RangeResponse, ResponseHeader
from etcdpy.pb.requests import RangeRequest


def test_both_decoders_return_the_same_keys() -> None:
    kvs = [
        KeyValue(key=b"a", create_revision=2, mod_revision=300, version=7, value=b"\xff", lease=-1),
        KeyValue(key=b"b" * 200, mod_revision=2**40),
    ]
    header = ResponseHeader(cluster_id=2**64 - 1, revision=9)
    data = RangeResponse(header=header, kvs=kvs, more=True, count=5).encode()
    slow = RangeResponse.read(data)
    fast = LargeRangeResponse.read(data)
    assert vars(fast.header) == vars(slow.header)
    assert (fast.more, fast.count) == (slow.more, slow.count)
    names = [name for _, name, _ in KeyValue.fields]
    found = [[[getattr(kv, name) for name in names] for kv in one.kvs] for one in (fast, slow)]
    assert found[0] == found[1]
    assert fast.size_bytes >= slow.size_bytes == 203 - 1
    assert to_json(fast) == to_json(slow)
    assert fast.encode() == slow.encode()


@pytest.mark.parametrize(
    ("key_count", "value_bytes", "is_large"),
    [(0, 0, False), (1, 1_000_000, False), (1_000, 1_000, False), (6_000, 1, True)],
)
def test_only_many_keys_load_the_library(key_count: int, value_bytes: int, is_large: bool) -> None:
    kvs = [KeyValue(key=b"key", value=bytes(value_bytes))] * key_count
    data = RangeResponse(header=ResponseHeader(revision=9), kvs=kvs, count=key_count).encode()
    client = mock.Mock(call=lambda _method, _request, kind: kind.read(data))
    response = fetch_range(client, RangeRequest(b"a", b"z"), None)
    assert isinstance(response, LargeRangeResponse) is is_large
    assert len(response.kvs) == key_count
