"""A member in memory with v3 authentication, a restricted user and two leases."""

from etcdpy.pb import rpc_pb2 as rpc
from tests.server.v3.auth.logins import log_in
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller

DENIED = 7, "etcdserver: permission denied"
KEEP_ALIVE = "Lease/LeaseKeepAlive"


class AuthMember:
    """A member with auth enabled. `user` may write `a`, which has lease 1; `z` has lease 2."""

    def __init__(self, backend: SmallBackend | None = None) -> None:
        self.backend = backend or SmallBackend()
        caller = self.caller = Caller(self.backend)
        for lease, key in ((1, b"a"), (2, b"z")):
            self.do("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=60))
            self.do("KV/Put", rpc.PutRequest(key=key, lease=lease))
        self.do("Auth/UserAdd", rpc.AuthUserAddRequest(name="user", password="pw"))
        self.do("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="a"))
        grant = rpc.AuthRoleGrantPermissionRequest(name="a", perm={"permType": 1, "key": b"a"})
        self.do("Auth/RoleGrantPermission", grant)
        self.do("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="user", role="a"))
        self.root = "token", log_in(caller)
        login = rpc.AuthenticateRequest(name="user", password="pw")
        self.user = "token", caller.call("Auth/Authenticate", login, rpc.AuthenticateResponse).token

    def do(self, method, request, *fields):
        assert self.caller.status(self.caller.open(method, request, *fields)) == (0, "")

    def renewals(self, *fields):
        """Open a keep-alive stream."""
        return self.caller.begin(f"/etcdserverpb.{KEEP_ALIVE}", *fields)

    def renew(self, stream, *leases):
        for lease in leases:
            message = rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()
            self.caller.send(stream, message, is_last=False)
        self.caller.turn()

    def renewed(self, stream):
        return [rpc.LeaseKeepAliveResponse.FromString(m).ID for m in self.caller.messages(stream)]
