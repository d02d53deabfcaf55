"""Members and clusters that require both a client certificate and a v2 password.

The harness uses root's certificate, which is fast on etcd too. The clients under test get root's
password and a certificate that names no user. Guests have no permissions, so a client that fails to
send the password is rejected.
"""

import json
from pathlib import Path
from typing import Any, Self

from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.secure import Files, SecureCluster, SecureMember
from tests.harness.timers import choose_steady

NAME = "root"
PASSWORD = "pw"
LOGIN = f"{NAME}:{PASSWORD}"
_SET_UP = (
    ("/v2/auth/users/root", {"user": NAME, "password": PASSWORD}),
    ("/v2/auth/roles/guest", {"role": "guest", "permissions": {"kv": {"read": [], "write": []}}}),
    ("/v2/auth/enable", None),
)


class AuthMember(SecureMember):
    """A member with mutual TLS that enables v2 authentication when it starts."""

    def __init__(
        self, kind: Kind, directory: Path, *options: str, files: Files, **others: Any
    ) -> None:
        own = client_context(files.authority, files.authority.issue("root", NAME))
        super().__init__(kind, directory, *files.flags(), *options, tls=own, **others)
        self.clients_tls = files.context()
        cert, key, authority = (
            str(path) for path in (files.client.cert, files.client.key, files.authority.path)
        )
        flags = ("--ca-file", authority, "--cert-file", cert, "--key-file", key)
        self.ctl_flags = (*flags, "-u", LOGIN)
        self.python_options = {
            "protocol": "https",
            "ca_cert": authority,
            "cert": (cert, key),
            "username": NAME,
            "password": PASSWORD,
        }

    def start(self, deadline_s: float = DEADLINE_S) -> Self:
        """Start the member, and enable authentication if necessary."""
        super().start(deadline_s)
        enable_v2_auth(self)
        return self


def enable_v2_auth(member: Member) -> None:
    """Create root, revoke the guest's permissions and enable authentication, unless it is on."""
    with member.connect() as connection:
        if connection.request("GET", "/v2/auth/enable").json()["enabled"]:
            return
        for path, body in _SET_UP:
            response = connection.request("PUT", path, json.dumps(body))
            assert response.status in (200, 201), response


class AuthCluster(SecureCluster):
    """A cluster of `AuthMember`s that also use mutual TLS between peers."""

    def __init__(self, kind: Kind, directory: Path, size: int, *options: str, files: Files):
        flags = (*files.flags("peer-"), *options)
        self.auth_members = [
            AuthMember(
                kind, directory / f"m{n}", *flags, files=files, name=f"m{n}", has_peer_tls=True
            )
            for n in range(size)
        ]
        self.members = list(self.auth_members)
        self.introduce()
        self._choose_timers(choose_steady(kind, options, None))

    def start(self) -> Self:
        """Start all members, enable authentication, and wait until each has applied that."""
        super().start()
        enable_v2_auth(self.members[0])
        wait_until(self._is_auth_enabled, DEADLINE_S, "auth is on everywhere")
        return self

    def _is_auth_enabled(self) -> bool:
        return all(m.request("GET", "/v2/auth/enable").json()["enabled"] for m in self.members)

    def follower(self) -> AuthMember:
        stats = {m: m.request("GET", "/v2/stats/self").json()["state"] for m in self.auth_members}
        return next(m for m, state in stats.items() if state == "StateFollower")
