"""Gives the members of a test cluster authentication, and a value that only root may read."""

from pathlib import Path

from tests.harness.auth_requests import basic, http, succeed
from tests.harness.cluster import ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

PASSWORD = "first password"
VALUE = "confidential"


def password_flag(directory: Path, password: str = PASSWORD) -> str:
    path = directory / password.replace(" ", "-")
    path.write_text(password)
    return f"--root-password-file={path}"


def without_password(member: ClusterMember) -> None:
    member.options = tuple(flag for flag in member.options if "--root-password-file" not in flag)


def enable_auth(member: ClusterMember, source: str) -> None:
    if source == "v2":
        root = {"user": "root", "password": PASSWORD}
        assert http(member, "PUT", "/v2/auth/users/root", root).status == 201
        assert http(member, "PUT", "/v2/auth/enable").status == 200
    elif source == "v3":
        succeed(member, "user", "add", f"root:{PASSWORD}")
        succeed(member, "auth", "enable")


def write_value(member: ClusterMember) -> None:
    path = f"/v2/keys/secret?value={VALUE}"
    assert http(member, "PUT", path, None, basic(f"root:{PASSWORD}")).status in (200, 201)


def wait_for_value(member: ClusterMember, password: str = PASSWORD) -> None:
    def has_value() -> bool:
        ready = member.probe("/readyz")
        if ready is None or ready.status != 200:
            return False
        response = http(member, "GET", "/v2/keys/secret", None, basic(f"root:{password}"))
        return VALUE.encode() in response.body

    wait_until(has_value, DEADLINE_S, f"{member.name} has the value")
