"""The path and the request of `LeaseKeepAlive`."""

from etcdpy.pb import rpc_pb2

KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"


def renewal_of(lease: int) -> bytes:
    return rpc_pb2.LeaseKeepAliveRequest(ID=lease).SerializeToString()
