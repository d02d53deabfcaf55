"""Logs in as root, and simulates a member that has not applied the login yet."""

from etcdpy.pb import rpc_pb2 as rpc
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller

AUTH = {"name": "root", "password": "pw"}


def log_in(caller: Caller) -> str:
    """Create the user root, enable authentication, and return a token."""
    caller.call("Auth/UserAdd", rpc.AuthUserAddRequest(**AUTH), rpc.AuthUserAddResponse)
    grant = rpc.AuthUserGrantRoleRequest(user="root", role="root")
    caller.call("Auth/UserGrantRole", grant, rpc.AuthUserGrantRoleResponse)
    caller.call("Auth/AuthEnable", rpc.AuthEnableRequest(), rpc.AuthEnableResponse)
    response = caller.call(
        "Auth/Authenticate", rpc.AuthenticateRequest(**AUTH), rpc.AuthenticateResponse
    )
    return response.token


class Lagging:
    """A member that has not applied the last login yet."""

    def __init__(self) -> None:
        self.backend = SmallBackend()
        self.caller = Caller(self.backend)
        self.field = ("token", log_in(self.caller))
        self._tokens = self.backend.tokens
        self.backend.tokens = SmallBackend().tokens  # a token store without the login
        self.backend.raft.applied -= 1
        self.backend.is_held = True

    def catch_up(self) -> None:
        self.backend.raft.applied += 1
        self.backend.tokens = self._tokens
        self.backend.is_held = False
        self.backend.complete_reads()
        self.caller.turn()
