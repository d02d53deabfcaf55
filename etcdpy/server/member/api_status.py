"""Reports which APIs have authentication, so that the log and etcdctl can warn if only one does."""

import logging
from collections.abc import Iterator
from functools import lru_cache

from etcdpy.base.api_warnings import (
    V2_IS_OPEN,
    V3_IS_OPEN,
    find_open_api_warnings,
    find_open_pattern,
)
from etcdpy.base.problems import Name, Problem
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.pb.messages.api_status import ApiStatusResponse
from etcdpy.server.settings.config import Config
from etcdpy.server.v2.auth.documents import read_role
from etcdpy.server.v2.auth.store import ROLES, USERS
from etcdpy.server.v2.backend import Backend
from etcdpy.server.v3.auth.root_check import RootCheck
from etcdpy.server.v3.backend import Backend as V3Backend

log = logging.getLogger("etcdpy.etcdserver")


class ApiStatus(Method):
    """The gRPC method at `API_STATUS_PATH`. It needs no credentials and reads local state.

    The request is empty. The response is `ApiStatusResponse` of `pb/api_status.proto`.
    """

    def __init__(self, v2: Backend, v3: V3Backend, config: Config) -> None:
        self._v2 = v2
        self._v3 = RootCheck(v3)
        self._kv_machine = v3.kv_machine
        self._serves_v2 = config.enable_v2
        self._wants_auth = bool(config.root_password_file)
        self._logged: list[str] = []
        self._read_role = lru_cache(1)(read_role)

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
            open_guest_pattern=self._find_open_guest_pattern(),
        )
        call.reply(status.encode())

    def log_changes(self) -> None:
        """Log a warning whenever keys become open although an API has authentication."""
        warnings = self._find_warnings()
        for warning in warnings:
            if warning not in self._logged:
                log.warning("%s", warning)
        self._logged = warnings

    def find_problems(self) -> Iterator[Problem]:
        """Yield the warnings of `log_changes`, except for an open API that has no keys."""
        has_auth = self._v3.is_enabled() or self._v2.authorizer.store.peek_enabled()
        if self._wants_auth and not has_auth:
            cause = "authentication has been disabled in both APIs, despite --root-password-file"
            yield Problem(Name.ACCESS, cause, "restart a member to enable it again")
        counts = {
            V2_IS_OPEN: self._v2.tree.usage.keys,
            V3_IS_OPEN: len(self._kv_machine.store.live),
        }
        for warning in self._find_warnings():
            if warning not in counts:
                yield Problem(Name.OPEN_GUEST, warning)
            elif counts[warning]:
                yield Problem(Name.OPEN_API, warning)

    def _find_warnings(self) -> list[str]:
        return find_open_api_warnings(
            serves_v2=self._serves_v2,
            has_v2_auth=self._v2.authorizer.store.peek_enabled(),
            has_v3_auth=self._v3.is_enabled(),
            open_guest_pattern=self._find_open_guest_pattern(),
        )

    def _find_open_guest_pattern(self) -> str:
        file = self._v2.tree.find_node(ROLES + b"/guest")  # not counted in v2's statistics
        if file is None or not self._v2.authorizer.store.peek_enabled():
            return ""
        read, write = self._read_role(file.value).permissions
        return find_open_pattern(read or (), write or ())
