"""Warnings for operators who may not know that a member serves two APIs with separate users.

The server's log and etcdctl share these texts.
"""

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
    " `ETCDCTL_API=2 etcdctl user add root` and `auth enable`, then restrict v2's guest role"
)
V3_IS_OPEN: Final = (
    "v2 authentication is enabled, but the v3 API is open: any client can read and write v3 keys."
    " Use v2's root user to run `ETCDCTL_API=3 etcdctl user add root` and `auth enable`"
)
V2_IS_OMITTED: Final = (
    "the snapshot does not contain the keys and users of the v2 API, because v2 authentication is"
    " enabled and the request lacked the credentials of v2's root user. A cluster restored from it"
    " has an empty v2 store with v2 authentication disabled"
)


def find_open_api_warning(*, serves_v2: bool, has_v2_auth: bool, has_v3_auth: bool) -> str:
    """Return the warning if one API has authentication and the other is open, else ""."""
    if has_v3_auth and serves_v2 and not has_v2_auth:
        return V2_IS_OPEN
    return V3_IS_OPEN if has_v2_auth and not has_v3_auth else ""
