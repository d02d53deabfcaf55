"""The proxy's method table: which calls it implements itself and which it only forwards.

As on a member, locks and elections are built on other calls. Their keys are therefore in the
namespace too, and waiting clients share a watch.
"""

from etcdpy.base.api_warnings import ACTIVITY_PATH, API_STATUS_PATH, RESIZE_PATH
from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.server.proxy.grpc.cache import RangeCache
from etcdpy.server.proxy.grpc.cluster import MemberList, Registry
from etcdpy.server.proxy.grpc.forwarding import ForwardedMethod, ForwardedStream
from etcdpy.server.proxy.grpc.keep_alives import KeepAlive, KeepAlives
from etcdpy.server.proxy.grpc.kv import kv_methods
from etcdpy.server.proxy.grpc.leader_monitor import LeaderMonitor, MonitoredMethod
from etcdpy.server.proxy.grpc.members import Cluster
from etcdpy.server.proxy.grpc.shared_watches import SharedWatches
from etcdpy.server.proxy.grpc.watch import ProxyWatchMethod
from etcdpy.server.v3.gateway.paths import METHODS

_ETCD = "/etcdserverpb."


class ProxyState:
    """The state shared by all clients of a proxy."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.cache = RangeCache()
        self.watches = SharedWatches(cluster, self.cache)
        self.keep_alives = KeepAlives(cluster)


class _NoRangeStream(Method):
    """Rejects RangeStream as etcd's proxy does; clients then fall back to Range."""

    def on_message(self, call: Call, message: bytes) -> None:
        """Raises: RpcError."""
        raise RpcError(Code.UNIMPLEMENTED, "RangeStream is not supported by the gRPC proxy")


def methods_of(shared: ProxyState, registry: Registry | None) -> dict[bytes, Method]:
    """Return the methods of all services except locks and elections, keyed by path.

    If `registry` is None, MemberList returns the real members.
    """
    forwarded: dict[bytes, Method] = {}
    for target in METHODS.values():
        if target.path.startswith(_ETCD):
            kind = ForwardedStream if target.is_server_stream else ForwardedMethod
            forwarded[target.path.encode()] = kind(shared.cluster, target.path)
    for path in API_STATUS_PATH, ACTIVITY_PATH, RESIZE_PATH:
        forwarded[path.encode()] = ForwardedMethod(shared.cluster, path)
    monitor = LeaderMonitor(shared.cluster)
    own = kv_methods(shared.cluster, shared.cache, shared.watches.observe_revision)
    own[b"/etcdserverpb.KV/RangeStream"] = _NoRangeStream()
    own[b"/etcdserverpb.Watch/Watch"] = MonitoredMethod(ProxyWatchMethod(shared.watches), monitor)
    own[b"/etcdserverpb.Lease/LeaseKeepAlive"] = MonitoredMethod(
        KeepAlive(shared.keep_alives), monitor
    )
    if registry is not None:
        own[b"/etcdserverpb.Cluster/MemberList"] = MemberList(registry)
    return forwarded | own
