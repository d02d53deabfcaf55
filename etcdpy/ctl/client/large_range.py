"""ManyKeys: an answer with thousands of keys, read by protobuf.

Protobuf takes as long to load as our own messages take for 5,000 keys; then it is
ten times as fast.
"""

from collections.abc import Sequence
from typing import Self, cast

from etcdpy.pb import rpc_pb2
from etcdpy.pb.messages.kv import KeyValue, RangeResponse, ResponseHeader


class LargeRangeResponse(RangeResponse):
    """What was found.  Its keys have all fields of `KeyValue`, but can't be shown as JSON."""

    size_bytes = 0

    @classmethod
    def read(cls, data: bytes) -> Self:
        """Return the answer that the bytes are."""
        found = rpc_pb2.RangeResponse.FromString(data)
        return cls(
            header=ResponseHeader.read(found.header.SerializeToString()),
            kvs=cast("Sequence[KeyValue]", found.kvs),
            more=found.more,
            count=found.count,
            size_bytes=len(data),
        )
