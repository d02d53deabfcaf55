"""Replays recorded v3 scenarios against a member, using grpcio over a real socket."""

import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, Self

import grpc
from google.protobuf.message import Message

from etcdpy.pb import election_pb2, lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.recordings import Scenario, Script
from tests.conformance.v3.streams import Stream
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

#: Methods whose messages are not named after them.
_NAMES = {"Compact": "Compaction", "Observe": "Leader"}
#: Services that are not in etcd's main package.
_PACKAGES = {"Lock": "v3lockpb", "Election": "v3electionpb"}
_MODULES = {"Lock": lock_pb2, "Election": election_pb2}
_ALL_LEASES = "/etcdserverpb.Lease/LeaseLeases"
#: Streaming methods with a single request, which the recordings omit if it is empty.
_SINGLE_REQUEST = ("Maintenance/Snapshot",)
_HEALTH = "/grpc.health.v1.Health/Check"


def path_of(method: str) -> str:
    """Return the path of `Service/Method`."""
    return f"/{_PACKAGES.get(method.partition('/')[0], 'etcdserverpb')}.{method}"


def messages_of(method: str) -> tuple[type[Message], type[Message]]:
    """Return the request and response classes of `Service/Method`."""
    service, _, name = method.partition("/")
    name = _NAMES.get(name, name)
    if service in _MODULES:
        module = _MODULES[service]
        return getattr(module, f"{name}Request"), getattr(module, f"{name}Response")
    if service == "Auth" and not name.startswith("Auth"):
        name = f"Auth{name}"
    return getattr(rpc, f"{name}Request"), getattr(rpc, f"{name}Response")


class Player:
    """A client of one member."""

    def __init__(self, url: str, credentials: grpc.ChannelCredentials | None = None) -> None:
        """`credentials` are for a member with TLS."""
        address = url.partition("://")[2]
        if credentials is None:
            self._channel = grpc.insecure_channel(address)
        else:
            self._channel = grpc.secure_channel(address, credentials)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._channel.close()

    def ask(
        self,
        path: str,
        message: bytes,
        metadata: tuple[tuple[str, str], ...] = (),
        deadline_s: float = DEADLINE_S,
    ) -> bytes:
        """Make a unary call. Raises: grpc.RpcError."""
        call = self._channel.unary_unary(path, bytes, bytes)
        response = call(message, metadata=metadata, timeout=deadline_s)
        assert isinstance(response, bytes)
        return response

    def ask_at_once(self, path: str, messages: Iterable[bytes]) -> None:
        """Make calls concurrently, in any order. Raises: grpc.RpcError."""
        call = self._channel.unary_unary(path, bytes, bytes)
        for response in [call.future(message, timeout=DEADLINE_S) for message in messages]:
            response.result()

    def open(self, method: str, metadata: tuple[tuple[str, str], ...] = ()) -> Stream:
        """Open a streaming call."""
        return Stream(self._channel, path_of(method), messages_of(method), metadata)

    def forget_users(self) -> int:
        """Disable authentication, remove all users and roles, and return the number of changes.

        It tries the passwords that the scenarios set for root.
        """
        for password in ("r", "p"):
            login = rpc.AuthenticateRequest(name="root", password=password)
            with suppress(grpc.RpcError):
                data = self.ask("/etcdserverpb.Auth/Authenticate", login.SerializeToString())
                token = rpc.AuthenticateResponse.FromString(data).token
                self.ask("/etcdserverpb.Auth/AuthDisable", b"", (("token", token),))
        for user in rpc.AuthUserListResponse.FromString(self._ask_auth("UserList")).users:
            self._ask_auth("UserDelete", rpc.AuthUserDeleteRequest(name=user))
        for role in rpc.AuthRoleListResponse.FromString(self._ask_auth("RoleList")).roles:
            self._ask_auth("RoleDelete", rpc.AuthRoleDeleteRequest(role=role))
        try:
            status = self._ask_auth("AuthStatus")
        except grpc.RpcError:  # etcd 3.4 lacks this method
            return 0
        return int(rpc.AuthStatusResponse.FromString(status).authRevision) - 1

    def _ask_auth(self, name: str, request: Message | None = None) -> bytes:
        data = b"" if request is None else request.SerializeToString()
        return self.ask(f"/etcdserverpb.Auth/{name}", data)

    def empty(self) -> int:
        """Remove all leases and keys; return the revision that a scenario counts from."""
        self.ask("/etcdserverpb.KV/Range", rpc.RangeRequest(key=b"a").SerializeToString())
        alarms = self.ask("/etcdserverpb.Maintenance/Alarm", b"")
        for alarm in rpc.AlarmResponse.FromString(alarms).alarms:
            off = rpc.AlarmRequest(action="DEACTIVATE", memberID=alarm.memberID, alarm=alarm.alarm)
            self.ask("/etcdserverpb.Maintenance/Alarm", off.SerializeToString())
        # After the linearizable read above, the member also lists the leases granted through
        # others.
        for lease in rpc.LeaseLeasesResponse.FromString(self.ask(_ALL_LEASES, b"")).leases:
            revocation = rpc.LeaseRevokeRequest(ID=lease.ID)
            self.ask("/etcdserverpb.Lease/LeaseRevoke", revocation.SerializeToString())
        return self._delete(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))

    def _delete(self, request: rpc.DeleteRangeRequest) -> int:
        response = self.ask("/etcdserverpb.KV/DeleteRange", request.SerializeToString())
        return rpc.DeleteRangeResponse.FromString(response).header.revision

    def _advance_revision(self) -> int:
        """Write and delete a key that no scenario uses, and return the revision.

        A watch from the scenario's base revision then gets no old events, as on a new server.
        """
        self.ask("/etcdserverpb.KV/Put", rpc.PutRequest(key=b"\xff").SerializeToString())
        return self._delete(rpc.DeleteRangeRequest(key=b"\xff"))

    def play(self, scenario: Scenario) -> Iterator[tuple[Any, Any]]:
        """Yield each step with the response that it got."""
        is_own = "flags" in scenario.about or "fresh" in scenario.about
        auth_changes = self.forget_users()
        base = self.empty()
        script = Script(
            self._advance_revision() if is_own and base > 1 else base, is_absolute=is_own
        )
        script.auth_changes = auth_changes
        streams: dict[str, Stream] = {}
        for step in scenario.steps:
            if ("method" in step and "open" not in step) or "path" in step:
                yield step, self._run(script, step)
            elif "recv" in step:
                yield step, streams[step["recv"]].receive_step(script, step)
            else:
                self._run_without_response(script, streams, step)
        for stream in streams.values():
            stream.cancel()

    def expected(self, step: dict[str, Any]) -> list[Any]:
        """Return the acceptable responses to a step."""
        return [step["answer"], *step.get("or", ())]

    def _run_without_response(
        self, script: Script, streams: dict[str, Stream], step: dict[str, Any]
    ) -> None:
        """Run a step that has no response."""
        if "sleep" in step:
            time.sleep(step["sleep"])
        elif "open" in step:
            fields = step.get("metadata", {})
            metadata = tuple((name, script.text(value)) for name, value in fields.items())
            stream = streams[step["open"]] = self.open(step["method"], metadata)
            if "request" in step or step["method"] in _SINGLE_REQUEST:
                stream.send(script.fill(stream.request(), step.get("request", {})))
                stream.close()
        elif "send" in step:
            stream = streams[step["send"]]
            stream.send(script.fill(stream.request(), step["request"]))
        elif "close" in step:
            streams[step["close"]].close()
        else:
            streams[step["cancel"]].cancel()

    def _check_health(self, service: str) -> dict[str, Any]:
        """Call the standard gRPC health service, whose messages have one field each."""
        name = service.encode()
        try:
            response = self.ask(_HEALTH, bytes((10, len(name))) + name if name else b"")
        except grpc.RpcError as error:
            return _error(error)
        return {"status": {1: "SERVING", 2: "NOT_SERVING"}[response[1]]}

    def _run(self, script: Script, step: dict[str, Any]) -> dict[str, Any]:
        """Return the response to a step, in the format of the recordings."""
        fields = step.get("metadata", {})
        metadata = tuple((name, script.text(value)) for name, value in fields.items())
        if step.get("method") == "Health/Check":
            return self._check_health(step.get("request", {}).get("service", ""))
        if "path" in step:
            method, path = "", step["path"]
        else:
            method, path = step["method"], path_of(step["method"])

        def message(number: int) -> bytes:
            if "raw" in step or not method:
                return bytes.fromhex(step.get("raw", ""))
            request = messages_of(method)[0]()
            return script.fill(request, step.get("request", {}), number).SerializeToString()

        within_s = step.get("timeout", DEADLINE_S)
        try:
            *others, last = map(message, range(step.get("times", 1)))
            if step.get("at_once"):
                self.ask_at_once(path, others)
            else:
                for other in others:
                    self.ask(path, other, metadata, within_s)
            data = self.ask(path, last, metadata, within_s)
        except grpc.RpcError as error:
            failure = _error(error)
            for name in failure["error"].keys() & step.get("mask", ()):
                failure["error"][name] = "*"
            return failure
        response = messages_of(method)[1].FromString(data)
        for name, place in step.get("save", {}).items():
            script.saved[name] = _pick(response, place)
        return script.show(response, step.get("mask", ()), step.get("sort", ()))


def _error(error: grpc.RpcError) -> dict[str, Any]:
    """Return the error of a call, in the format of the recordings."""
    status: Any = error
    return {"error": {"code": status.code().name, "message": status.details()}}


def serves(url: str, credentials: grpc.ChannelCredentials | None = None) -> bool:
    """Return whether a member serves the v3 API."""
    with Player(url, credentials) as player:
        try:
            player.ask("/etcdserverpb.Maintenance/Status", b"")
        except grpc.RpcError:
            return False
        return True


def start(cluster: Cluster) -> Cluster:
    """Start a cluster; return it when all of its members serve the v3 API."""
    cluster.start()
    for member in cluster.members:
        wait_until(partial(serves, member.client_url), DEADLINE_S, f"{member.name} serves v3")
    return cluster


def _pick(message: Any, place: str) -> Any:
    """Return the field that a path of names and positions leads to."""
    for part in place.split("."):
        message = message[int(part)] if part.isdigit() else getattr(message, part)
    return message
