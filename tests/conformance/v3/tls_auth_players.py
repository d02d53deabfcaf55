"""Players for members with mutual TLS and authentication.

The player's certificate normally identifies it as root, so it gets the recorded responses. A
scenario about users starts without any, and uses a certificate that names no user.
"""

import json
from typing import Any, Self

import grpc

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player
from tests.harness.certificates import Pair
from tests.harness.secure import Files


def credentials(files: Files, own: Pair) -> grpc.ChannelCredentials:
    """Return the gRPC channel credentials for a client certificate."""
    return grpc.ssl_channel_credentials(
        files.authority.path.read_bytes(), own.key.read_bytes(), own.cert.read_bytes()
    )


class Nameless(Player):
    """A player for a three-member cluster, whose certificate names no user."""

    def expected(self, step: dict[str, Any]) -> list[Any]:
        """Its errors differ from those for a client without a name: spec/v3/auth.md section 6."""
        text = json.dumps([step["answer"], *step.get("or", ())])
        if step.get("method") == "Cluster/MemberList":
            return [json.loads(text.replace("1 items", "3 items"))[0], *step.get("or", ())]
        if step.get("method") == "Maintenance/MoveLeader":  # the request goes to a follower
            text = text.replace("bad leader transferee", "not leader")
        if "user name is empty" in text:
            text = text.replace("user name is empty", "permission denied")
            text = text.replace("INVALID_ARGUMENT", "PERMISSION_DENIED")
            text = text.replace("InvalidArgument", "PermissionDenied")
        return [*super().expected(step), *json.loads(text)]


class Root(Player):
    """A player that creates root and enables authentication before each scenario."""

    @classmethod
    def of(cls, url: str, files: Files) -> Self:
        """Return a player with a new certificate for root."""
        return cls(url, credentials(files, files.authority.issue("root", "root")))

    def end_users(self) -> None:
        """Disable authentication and remove the users."""
        super().forget_users()

    def forget_users(self) -> int:
        """Reset the users, so that only root exists."""
        changes = super().forget_users()
        self._ask_auth("UserAdd", rpc.AuthUserAddRequest(name="root", password="r"))
        self._ask_auth("RoleAdd", rpc.AuthRoleAddRequest(name="root"))
        self._ask_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        self._ask_auth("AuthEnable")
        return changes
