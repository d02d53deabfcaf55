"""Reports which APIs have authentication, and whether v2 holds data."""

from collections.abc import Iterator

from etcdpy.base.problems import Name, Problem
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.pb.messages.api_status import ApiStatusResponse
from etcdpy.server.access.policy import OPEN
from etcdpy.server.access.v2.store import USERS
from etcdpy.server.settings.config import Config
from etcdpy.server.v2.backend import Backend


class ApiStatus(Method):
    """The gRPC method at `API_STATUS_PATH`. It needs no credentials and reads local state.

    The request is empty. The response is `ApiStatusResponse` of `pb/api_status.proto`.
    """

    def __init__(self, v2: Backend, config: Config) -> None:
        self._v2 = v2
        self._serves_v2 = config.enable_v2
        self._wants_auth = config.has_root_password
        self._password_source = config.root_password_source

    def on_message(self, call: Call, message: bytes) -> None:
        """Respond with the current state."""
        tree = self._v2.tree
        users = tree.find_node(USERS)
        has_v2_auth, has_v3_auth = self._v2.access.policy.mode()
        status = ApiStatusResponse(
            serves_v2=self._serves_v2,
            has_v2_auth=has_v2_auth,
            has_v3_auth=has_v3_auth,
            has_v2_keys=tree.usage.keys > 0,
            has_v2_users=users is not None and bool(users.children),
        )
        call.reply(status.encode())

    def find_problems(self) -> Iterator[Problem]:
        """Yield a problem if both APIs are open although root has a configured password."""
        if self._wants_auth and self._v2.access.policy.mode() == OPEN:
            cause = (
                f"authentication has been disabled in both APIs, despite {self._password_source}"
            )
            yield Problem(Name.ACCESS, cause, "restart a member to enable it again")
