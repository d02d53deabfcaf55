"""Single requests to a cluster under faults, and a listing of all that a member holds."""

import json
import random
from collections.abc import Iterator, Sequence
from typing import Any

from google.protobuf.message import Message

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.client import Connection, HttpResponse
from tests.harness.cluster import UNANSWERED
from tests.harness.deadlines import DEADLINE_S
from tests.integration.disaster.history import Keys, Objects, Version

EVERY_KEY = {"key": b"\0", "range_end": b"\0"}
#: Leases from this ID on expire within seconds, so they are compared only through their keys.
SHORT_LEASE_ID = 1 << 40
V2_DIRECTORY = "/v2/keys/ledger"


class RequestError(Exception):
    """A request failed or got no response. It may still be applied, even much later."""


class Api:
    """A client of both APIs that moves to a random member after each failure."""

    def __init__(self, urls: Sequence[str], deadline_s: float = DEADLINE_S) -> None:
        self._urls = urls
        self._deadline_s = deadline_s
        self._choose()

    def _choose(self) -> None:
        self._url = random.choice(self._urls)
        self.grpc = BlockingClient([self._url])

    def close(self) -> None:
        self.grpc.close()

    def move(self) -> None:
        """Continue on a new connection to any member."""
        self.close()
        self._choose()

    def call(self, method: str, request: Message) -> Any:
        """Make the v3 call `Service/Method` and return its response. Raises: RequestError."""
        path = f"/etcdserverpb.{method}"
        message = request.SerializeToString()
        result = self.grpc.call(path, message, timeout_s=self._deadline_s)
        if not result.status.is_ok:
            self.move()
            raise RequestError(f"{method}: {result.status.text}")
        response = getattr(rpc, type(request).__name__.replace("Request", "Response"))
        return response.FromString(result.message)

    def v2(self, method: str, path: str, form: dict[str, str] | str | None = None) -> HttpResponse:
        """Make a v2 request; a string is sent as JSON. Raises: RequestError."""
        headers = {"Content-Type": "application/json"} if isinstance(form, str) else None
        try:
            with Connection(self._url, self._deadline_s) as connection:
                answer = connection.request(method, path, form, headers)
        except UNANSWERED as error:
            self.move()
            raise RequestError(f"{method} {path}: {error!r}") from None
        if answer.status >= 300:
            self.move()
            raise RequestError(f"{method} {path}: {answer.status} {answer.body!r}")
        return answer

    def revision(self) -> int:
        """Return the current revision, with a linearizable read."""
        return int(self.call("KV/Range", rpc.RangeRequest(key=b"none")).header.revision)

    def keys(self, revision: int) -> Keys:
        """Return all v3 keys at a revision."""
        found = self.call("KV/Range", rpc.RangeRequest(**EVERY_KEY, revision=revision))
        return {kv.key: Version.of(kv) for kv in found.kvs}

    def objects(self) -> Objects:
        """Return all long leases, users, roles and v2 keys, described as `ledger` does."""
        return dict([*self._leases(), *self._users_and_roles(), *self._v2_objects()])

    def _leases(self) -> Iterator[tuple[tuple[str, str], object]]:
        for lease in self.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases:
            if lease.ID < SHORT_LEASE_ID:
                found = self.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease.ID))
                yield ("lease", str(lease.ID)), found.grantedTTL

    def _users_and_roles(self) -> Iterator[tuple[tuple[str, str], object]]:
        for name in self.call("Auth/UserList", rpc.AuthUserListRequest()).users:
            user = self.call("Auth/UserGet", rpc.AuthUserGetRequest(name=name))
            yield ("user", name), tuple(user.roles)
        for name in self.call("Auth/RoleList", rpc.AuthRoleListRequest()).roles:
            role = self.call("Auth/RoleGet", rpc.AuthRoleGetRequest(role=name))
            yield ("role", name), tuple(permission.key for permission in role.perm)

    def _v2_objects(self) -> Iterator[tuple[tuple[str, str], object]]:
        for user in self.v2("GET", "/v2/auth/users").json()["users"] or ():
            yield ("v2 user", user["user"]), True
        # A listing omits hidden nodes, so the hidden directory is requested by name.
        for directory in (V2_DIRECTORY, f"{V2_DIRECTORY}/_hidden"):
            try:
                listing = self.v2("GET", f"{directory}?quorum=true").json()
            except RequestError as error:
                if "Key not found" not in str(error):
                    raise
                continue
            for node in listing["node"].get("nodes", ()):
                yield ("v2 key", node["key"]), describe_node(node)


def describe_node(node: dict[str, Any]) -> str:
    """Return a v2 node's value, indexes and expiration, without the TTL that counts down."""
    return json.dumps({k: v for k, v in node.items() if k != "ttl"}, sort_keys=True)
