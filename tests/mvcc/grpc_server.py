"""A gRPC client for comparing a running etcd with an etcdpy member."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc

from etcdpy.pb import rpc_pb2
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import AS_3_5, Kind, Member

RESPONSES: dict[str, Any] = {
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
    """Sends requests to a server. An error is returned as its code and message."""

    def __init__(self, channel: grpc.Channel, version: str) -> None:
        self.version = version
        self._calls: dict[str, Any] = {
            name: channel.unary_unary(
                f"/etcdserverpb.{name}",
                request_serializer=lambda message: message.SerializeToString(),
                response_deserializer=response.FromString,
            )
            for name, response in RESPONSES.items()
        }

    def ask(self, name: str, request: Any) -> Any:
        """Return the response, with only the revision left in its header."""
        try:
            response = self._calls[name](request, timeout=DEADLINE_S)
        except grpc.RpcError as error:
            call: Any = error
            return call.code().value[0], call.details()
        revision = response.header.revision
        response.header.Clear()
        response.header.revision = revision
        return response


@contextmanager
def server(kind: Kind, directory: Path) -> Iterator[Server]:
    """Start a server, and yield a client for it."""
    with Member(kind, directory, AS_3_5) as member:
        member.start()
        version = json.loads(member.request("GET", "/version").body)["etcdserver"]
        with grpc.insecure_channel(f"127.0.0.1:{member.client_port}") as channel:
            yield Server(channel, version)
