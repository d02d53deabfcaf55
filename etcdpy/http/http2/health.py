"""Health: gRPC's standard service by which balancers and kubelets ask whether a server serves.

Its two messages have one field each, so they are read and written here.  Like etcd's, the server
as a whole is known by the empty name and serves from its first answer on; nothing else is known.
Source: grpc.health.v1, spec/v3/rpc.md section 2.
"""

from typing import Final

from etcdpy.base.grpc_codes import Code
from etcdpy.http.http2.calls import Call
from etcdpy.http.http2.methods import Method, RpcError

# `status` of a HealthCheckResponse.
_SERVING: Final = b"\x08\x01"
_UNKNOWN: Final = b"\x08\x03"
# A `service` of a HealthCheckRequest that is empty, written out.
_EMPTY: Final = (b"", b"\x0a\x00")


class Check(Method):
    """Tells how a service is."""

    def take(self, call: Call, message: bytes) -> None:
        """Answer at once."""
        if message not in _EMPTY:
            raise RpcError(Code.NOT_FOUND, "unknown service")
        call.reply(_SERVING)


class Watch(Method):
    """Tells how a service is, and then each time that this changes, which it does not."""

    is_endless = True

    def take(self, call: Call, message: bytes) -> None:
        """Answer once, and leave the stream open."""
        call.send(_SERVING if message in _EMPTY else _UNKNOWN)


def health_methods() -> dict[bytes, Method]:
    """Return the service's methods by their paths."""
    return {b"/grpc.health.v1.Health/Check": Check(), b"/grpc.health.v1.Health/Watch": Watch()}
