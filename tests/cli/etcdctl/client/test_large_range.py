"""The protobuf library and our own decoder read a large Range response in the same way."""

from etcdpy.cli.etcdctl.client.large_range import LargeRangeResponse
from etcdpy.pb.messages.kv import KeyValue, RangeResponse, ResponseHeader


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
