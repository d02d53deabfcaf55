"""Reports which APIs have authentication, so that the log and etcdctl can warn if only one does."""

import logging

from etcdpy.base.api_warnings import find_open_api_warning
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.pb.messages.api_status import ApiStatusResponse
from etcdpy.server.v2.auth.store import USERS
from etcdpy.server.v2.backend import Backend
from etcdpy.server.v3.auth.root_check import RootCheck

log = logging.getLogger("etcdpy.etcdserver")


class ApiStatus(Method):
    """The gRPC method at `API_STATUS_PATH`. It needs no credentials and reads local state.

    The request is empty. The response is a protobuf message of five booleans: serves_v2 = 1,
    has_v2_auth = 2, has_v3_auth = 3, has_v2_keys = 4, has_v2_users = 5.
    """

    def __init__(self, v2: Backend, v3: RootCheck, *, serves_v2: bool) -> None:
        self._v2 = v2
        self._v3 = v3
        self._serves_v2 = serves_v2
        self._logged = ""

    def on_message(self, call: Call, message: bytes) -> None:
        """Respond with the current state."""
        tree = self._v2.tree
        users = tree.find_node(USERS)
        status = ApiStatusResponse(
            serves_v2=self._serves_v2,
            has_v2_auth=self._v2.authorizer.store.peek_enabled(),
            has_v3_auth=self._v3.is_enabled(),
            has_v2_keys=tree.usage.keys > 0,
            has_v2_users=users is not None and bool(users.children),
        )
        call.reply(status.encode())

    def log_changes(self) -> None:
        """Log a warning whenever only one of the two APIs is left with authentication."""
        warning = find_open_api_warning(
            serves_v2=self._serves_v2,
            has_v2_auth=self._v2.authorizer.store.peek_enabled(),
            has_v3_auth=self._v3.is_enabled(),
        )
        if warning and warning != self._logged:
            log.warning("%s", warning)
        self._logged = warning
