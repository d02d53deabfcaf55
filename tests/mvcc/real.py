"""A server asked over gRPC, for comparisons: the real etcd, or a member of ours."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc

from etcdpy.pb import rpc_pb2
from tests.harness.process import AS_3_5, Kind, Member

ANSWERS: dict[str, Any] = {
    "KV/Range": rpc_pb2.RangeResponse,
    "KV/Put": rpc_pb2.PutResponse,
    "KV/DeleteRange": rpc_pb2.DeleteRangeResponse,
    "KV/Txn": rpc_pb2.TxnResponse,
    "KV/Compact": rpc_pb2.CompactionResponse,
    "Lease/LeaseGrant": rpc_pb2.LeaseGrantResponse,
    "Lease/LeaseRevoke": rpc_pb2.LeaseRevokeResponse,
    "Maintenance/HashKV": rpc_pb2.HashKVResponse,
}


class Server:
    """Calls to a server; what it refuses is returned as code and text."""

    def __init__(self, channel: grpc.Channel, version: str) -> None:
        self.version = version
        self._calls: dict[str, Any] = {
            name: channel.unary_unary(
                f"/etcdserverpb.{name}",
                request_serializer=lambda message: message.SerializeToString(),
                response_deserializer=answer.FromString,
            )
            for name, answer in ANSWERS.items()
        }

    def ask(self, name: str, request: Any) -> Any:
        """Return the answer, whose header has nothing but the revision."""
        try:
            answer = self._calls[name](request, timeout=20)
        except grpc.RpcError as error:
            call: Any = error
            return call.code().value[0], call.details()
        revision = answer.header.revision
        answer.header.Clear()
        answer.header.revision = revision
        return answer


@contextmanager
def server(kind: Kind, directory: Path) -> Iterator[Server]:
    """Run one."""
    with Member(kind, directory, AS_3_5) as member:
        member.start()
        version = json.loads(member.request("GET", "/version").body)["etcdserver"]
        with grpc.insecure_channel(f"127.0.0.1:{member.client_port}") as channel:
            yield Server(channel, version)
