"""Decodes Range responses with thousands of keys using the protobuf library.

Importing protobuf takes as long as our own decoder needs for 5,000 keys, but it then decodes ten
times as fast.
"""

from collections.abc import Sequence
from typing import Self, cast

from etcdpy.pb import rpc_pb2
from etcdpy.pb.messages.kv import KeyValue, RangeResponse, ResponseHeader


class LargeRangeResponse(RangeResponse):
    """A Range response whose pairs have all fields of `KeyValue`, but are no `Message` objects."""

    size_bytes = 0
    decoded: rpc_pb2.RangeResponse

    @classmethod
    def read(cls, data: bytes) -> Self:
        """Decode a serialized Range response."""
        response = rpc_pb2.RangeResponse.FromString(data)
        return cls(
            header=ResponseHeader.read(response.header.SerializeToString()),
            kvs=cast("Sequence[KeyValue]", response.kvs),
            more=response.more,
            count=response.count,
            size_bytes=len(data),
            decoded=response,
        )

    def encode(self) -> bytes:
        """Return the encoded response."""
        return self.decoded.SerializeToString()
