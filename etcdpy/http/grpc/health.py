"""gRPC's standard health service, which load balancers and kubelets use for probes.

Its messages have at most one field each, so they are encoded directly. As in etcd, the only known
service is the server as a whole, under the empty name, and it is always SERVING.

Source: grpc.health.v1, spec/v3/rpc.md section 2.
"""

from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.pb import tags
from etcdpy.pb.wire import length_delimited, number_field

# `status` of a HealthCheckResponse.
_SERVING: Final = number_field(tags.HEALTH_CHECK_RESPONSE_STATUS, 1)
_UNKNOWN: Final = number_field(tags.HEALTH_CHECK_RESPONSE_STATUS, 3)
# `statuses` of a HealthListResponse: one map entry, from the empty name to SERVING.
_ENTRY: Final = length_delimited(tags.HEALTH_ENTRY_KEY, b"") + length_delimited(
    tags.HEALTH_ENTRY_VALUE, _SERVING
)
_ALL_SERVING: Final = length_delimited(tags.HEALTH_LIST_RESPONSE_STATUSES, _ENTRY)
# The two encodings of a HealthCheckRequest whose `service` is empty.
_EMPTY: Final = (b"", length_delimited(tags.HEALTH_CHECK_REQUEST_SERVICE, b""))


class Check(Method):
    """Returns the status of one service."""

    def on_message(self, call: Call, message: bytes) -> None:
        """Respond at once."""
        if message not in _EMPTY:
            raise RpcError(Code.NOT_FOUND, "unknown service")
        call.reply(_SERVING)


class List(Method):
    """Returns the status of every known service."""

    def on_message(self, call: Call, message: bytes) -> None:
        """Respond at once."""
        call.reply(_ALL_SERVING)


class HealthWatch(Method):
    """Streams the status of a service. The status never changes, so only one message is sent."""

    is_endless = True

    def on_message(self, call: Call, message: bytes) -> None:
        """Send the status, and leave the stream open."""
        call.send(_SERVING if message in _EMPTY else _UNKNOWN)


def health_methods() -> dict[bytes, Method]:
    """Return the service's methods by their paths."""
    return {
        b"/grpc.health.v1.Health/Check": Check(),
        b"/grpc.health.v1.Health/List": List(),
        b"/grpc.health.v1.Health/Watch": HealthWatch(),
    }
