"""Warnings for operators who may not know that a member serves two APIs with separate users.

The server's log and etcdctl share these texts.
"""

from collections.abc import Collection
from typing import Final

#: An etcdpy-only gRPC method that reports the state of both APIs. etcd returns `Unimplemented`.
API_STATUS_PATH: Final = "/etcdpy.Maintenance/ApiStatus"
#: The etcdpy-only gRPC method that returns the activity report.
ACTIVITY_PATH: Final = "/etcdpy.Maintenance/Activity"
#: The etcdpy-only gRPC method that changes the size of a cluster.
RESIZE_PATH: Final = "/etcdpy.Cluster/Resize"

V2_IS_OPEN: Final = (
    "v3 authentication is enabled, but the v2 API is open: any client can read and write /v2/keys."
    " Start every member with --enable-v2=false, or use v3's root user to run"
    " `ETCDCTL_API=2 etcdctl user add root` and `auth enable`, then restrict v2's guest role."
    " A member that starts with --root-password-file does this by itself"
)
V3_IS_OPEN: Final = (
    "v2 authentication is enabled, but the v3 API is open: any client can read and write v3 keys."
    " Use v2's root user to run `ETCDCTL_API=3 etcdctl user add root` and `auth enable`, or"
    " start the members with --root-password-file"
)
V2_IS_OMITTED: Final = (
    "the snapshot does not contain the keys and users of the v2 API, because v2 authentication is"
    " enabled and the request lacked the credentials of v2's root user. A cluster restored from it"
    " has an empty v2 store with v2 authentication disabled"
)


def find_open_pattern(read: Collection[str], write: Collection[str]) -> str:
    """Return the pattern of v2's guest role that opens all keys, or "" if it has none."""
    if "*" in read or "*" in write:
        return "*"
    if "/*" in read or "/*" in write:
        return "/*"
    # A guest that may read the root can list all keys recursively.
    return "/" if "/" in read else ""


def describe_open_guest(pattern: str) -> str:
    """Return the warning for a result of `find_open_pattern`."""
    # `role revoke` takes only a path that begins with a slash.
    is_path = pattern in ("/", "/*")
    remedy = f"revoke guest --path '{pattern}' --readwrite" if is_path else "remove guest"
    return (
        "v2 authentication is enabled, but its guest role is open: a client without credentials has"
        " access to all v2 keys. Close it with"
        f" `ETCDCTL_API=2 etcdctl --username root role {remedy}`"
    )


def find_open_api_warnings(
    *, serves_v2: bool, has_v2_auth: bool, has_v3_auth: bool, open_guest_pattern: str
) -> list[str]:
    """Return a warning for each API whose keys are open although an API has authentication."""
    if not has_v2_auth:
        return [V2_IS_OPEN] if has_v3_auth and serves_v2 else []
    warnings: list[str] = []
    if serves_v2 and open_guest_pattern:
        warnings.append(describe_open_guest(open_guest_pattern))
    if not has_v3_auth:
        warnings.append(V3_IS_OPEN)
    return warnings
