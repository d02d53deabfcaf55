"""A client of both APIs that never repeats a request, so that every failure is seen."""

from typing import Any, Self

from google.protobuf.message import Message

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.snapshot_v2 import V2_AUTHORIZATION
from tests.conformance.v3.player import messages_of, path_of
from tests.harness.auth_members import LOGIN, NAME, PASSWORD
from tests.harness.auth_requests import basic
from tests.harness.blocking_client import BlockingClient, BlockingStream
from tests.harness.client import Connection, HttpResponse
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Member
from tests.harness.secure import Files


class RequestError(Exception):
    """The server has responded with an error, or a gRPC call has failed."""


class Client:
    """One HTTP/1 connection and one gRPC connection to a member or a proxy."""

    def __init__(
        self, server: Member, deadline_s: float = DEADLINE_S, files: Files | None = None
    ) -> None:
        """With `files`, the client uses TLS and sends root's v2 password."""
        self._deadline_s = deadline_s
        self._metadata: list[tuple[bytes, bytes]] = []
        self._headers: dict[str, str] = {}
        if files is not None:
            self.use_password()
            self._http = Connection(server.client_url, deadline_s, files.context())
            self._grpc = BlockingClient([server.client_url], files.context())
        else:
            self._http = Connection(server.client_url, deadline_s)
            self._grpc = BlockingClient([server.client_url])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._http.close()
        self._grpc.close()

    def request(
        self, method: str, path: str, form: dict[str, str] | str | None = None
    ) -> HttpResponse:
        """Send an HTTP request. Raises: RequestError, and the errors of `Connection.request`."""
        is_json = isinstance(form, str)
        headers = self._headers | ({"Content-Type": "application/json"} if is_json else {})
        response = self._http.request(method, path, form, headers)
        if response.status >= 300:
            raise RequestError(f"{method} {path}: {response.status} {response.body!r}")
        return response

    def call(self, method: str, request: Message) -> Any:
        """Call `Service/Method`, and return its response. Raises: RequestError."""
        result = self.begin(method, request, self._deadline_s).read_response()
        if not result.status.is_ok:
            raise RequestError(f"{method}: {result.status}")
        _, response_class = messages_of(method)
        return response_class.FromString(result.message)

    def begin(self, method: str, request: Message, timeout_s: float | None) -> BlockingStream:
        """Send a unary call without waiting for its response."""
        stream = self._grpc.open(path_of(method), metadata=self._metadata, timeout_s=timeout_s)
        stream.send(request.SerializeToString(), is_last=True)
        self._grpc.wait(timeout_s=0)
        return stream

    def use_password(self) -> None:
        """Send root's password with every HTTP request from now on."""
        self._headers["Authorization"] = basic(LOGIN)

    def log_in(self) -> None:
        """Get a new v3 token for root, and use it from now on. Raises: RequestError."""
        request = rpc.AuthenticateRequest(name=NAME, password=PASSWORD)
        token = self.call("Auth/Authenticate", request).token
        self._metadata = [(b"token", token.encode())]

    def enable_v3_auth(self) -> None:
        """Create root, and enable v3 authentication. With v2's enabled, that takes v2's root."""
        if "Authorization" in self._headers:
            self._metadata = [(V2_AUTHORIZATION, self._headers["Authorization"].encode())]
        self.call("Auth/UserAdd", rpc.AuthUserAddRequest(name=NAME, password=PASSWORD))
        self.call("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="root"))
        self.call("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=NAME, role="root"))
        self.call("Auth/AuthEnable", rpc.AuthEnableRequest())

    def read_index(self) -> int:
        """Return the v2 index, which counts the v2 changes. The read is linearizable."""
        return self.request("GET", "/v2/keys/?quorum=true").index

    def read_revision(self) -> int:
        """Return the v3 revision, which counts the v3 changes. The read is linearizable."""
        return self.call("KV/Range", rpc.RangeRequest(key=b"/")).header.revision

    def read_version(self, key: bytes) -> int:
        """Return how often a v3 key was written since its creation, or 0 if it is missing."""
        kvs = self.call("KV/Range", rpc.RangeRequest(key=key)).kvs
        return kvs[0].version if kvs else 0

    def read_values(self, directory: str) -> list[str]:
        """Return the values in a v2 directory, in the order of their keys."""
        response = self.request("GET", f"{directory}?quorum=true&sorted=true")
        return [node["value"] for node in response.json()["node"].get("nodes", [])]
