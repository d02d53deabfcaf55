"""Plays recorded scenarios where there are users, and TLS that asks for certificates.

By its certificate the player is root, who may do all: so the answers are the recorded ones.  A
scenario that is about users begins without any, and its player's certificate is nobody's.
"""

import json
from typing import Any, Self

import grpc

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player
from tests.harness.certificates import Pair
from tests.harness.secure import Files


def credentials(files: Files, own: Pair) -> grpc.ChannelCredentials:
    """Return what a client shows of itself with a certificate."""
    return grpc.ssl_channel_credentials(
        files.authority.path.read_bytes(), own.key.read_bytes(), own.cert.read_bytes()
    )


class Nameless(Player):
    """Asks one of three members, with a certificate that names nobody."""

    def expected(self, step: dict[str, Any]) -> list[Any]:
        """Keys are denied to it in other words than to who has none: spec/v3/auth.md section 6."""
        text = json.dumps([step["answer"], *step.get("or", ())])
        if step.get("method") == "Cluster/MemberList":
            return [json.loads(text.replace("1 items", "3 items"))[0], *step.get("or", ())]
        if step.get("method") == "Maintenance/MoveLeader":  # asked of a follower
            text = text.replace("bad leader transferee", "not leader")
        if "user name is empty" in text:
            text = text.replace("user name is empty", "permission denied")
            text = text.replace("INVALID_ARGUMENT", "PERMISSION_DENIED")
            text = text.replace("InvalidArgument", "PermissionDenied")
        return [*super().expected(step), *json.loads(text)]


class Root(Player):
    """Has users, and auth on, before each scenario."""

    @classmethod
    def of(cls, url: str, files: Files) -> Self:
        """Return one with a certificate of its own."""
        return cls(url, credentials(files, files.authority.issue("root", "root")))

    def end_users(self) -> None:
        """Leave members without users."""
        super().forget_users()

    def forget_users(self) -> int:
        """Begin with root alone."""
        changes = super().forget_users()
        self._ask_auth("UserAdd", rpc.AuthUserAddRequest(name="root", password="r"))
        self._ask_auth("RoleAdd", rpc.AuthRoleAddRequest(name="root"))
        self._ask_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        self._ask_auth("AuthEnable")
        return changes
