"""Failures: how what went wrong in the member is told to clients of gRPC.

The codes decide whether a client tries again, here or elsewhere.
Source: spec/v3/rpc.md sections 3 to 6.
"""

from typing import Final

from etcdpy.base import error_texts
from etcdpy.base.error_texts import TOO_MANY_REQUESTS
from etcdpy.base.errors import EtcdError
from etcdpy.base.grpc_codes import Code
from etcdpy.http.grpc.methods import RpcError
from etcdpy.pb.errors import TOO_MANY_OPERATIONS, V3Error
from etcdpy.pb.txn import NestingError
from etcdpy.pb.wire import MalformedError

NOT_CAPABLE: Final = error_texts.NOT_CAPABLE.decode()
NOT_FOR_LEARNER: Final = "etcdserver: rpc not supported for learner"
NO_LEADER: Final = "etcdserver: no leader"


def rpc_error_of(error: EtcdError) -> RpcError:
    """Return what a client is told of a request that the member has refused or given up."""
    text = error.cause.decode("utf-8", "replace")
    if isinstance(error, V3Error):
        return RpcError(error.code, text)
    if error.code == TOO_MANY_REQUESTS:
        return RpcError(Code.RESOURCE_EXHAUSTED, text)
    return RpcError(Code.UNAVAILABLE, text)


def decode_error(error: MalformedError) -> RpcError:
    """Return what a client is told whose message is none."""
    if isinstance(error, NestingError):
        return RpcError(TOO_MANY_OPERATIONS.status, TOO_MANY_OPERATIONS.text)
    return RpcError(Code.INTERNAL, f"grpc: error unmarshalling request: {error}")


def stream_decode_error(error: MalformedError) -> RpcError:
    """Return what a client is told whose stream has a message that is none."""
    return RpcError(Code.INTERNAL, f"grpc: failed to unmarshal the received message: {error}")
