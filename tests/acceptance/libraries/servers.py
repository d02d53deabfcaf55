"""The servers of one kind that all libraries share. Each starts when a scenario first needs it."""

import base64
import json
import time
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from tests.harness.client import HttpResponse
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Member, wait_until
from tests.harness.secure import Files, SecureMember
from tests.harness.unready import Unready, restart_unready

TOKEN_TTL_S = 3
AUTH_FLAGS = (f"--auth-token-ttl={TOKEN_TTL_S}", "--bcrypt-cost=4")
LOGIN = {"name": "root", "password": "secret"}


class Stored(NamedTuple):
    """What a member holds below a prefix, read without the library under test."""

    revision: int  # in v2, the index; each write adds one
    pairs: dict[str, str]  # in the order of their last writes


class Servers(ExitStack):
    def __init__(self, kind: Kind, directory: Path, sources: Path) -> None:
        """`sources` is where etcdpy is imported from."""
        super().__init__()
        self.kind = kind
        self._directory = directory
        self._sources = sources
        self._unready: dict[Unready, list[Member]] = {}

    @cached_property
    def cluster(self) -> Cluster:
        return self._start_cluster(self._directory, links=False)

    def with_unready(self, state: Unready) -> list[Member]:
        """Return the members of another cluster, of which the first stays in `state`."""
        if state not in self._unready:
            cluster = self._start_cluster(self._directory / state, links=True)
            members = [*cluster.followers(), cluster.leader()]
            restart_unready(cluster, members[0], state, self)
            self._unready[state] = members
        return self._unready[state]

    def _start_cluster(self, directory: Path, *, links: bool) -> Cluster:
        cluster = Cluster(self.kind, directory, 3, links=links, steady=self.kind is Kind.ETCDPY)
        for member in cluster.members:
            member.sources = self._sources
        return self.enter_context(cluster).start()

    @cached_property
    def files(self) -> Files:
        return Files.make(self._directory / "certificates")

    @cached_property
    def with_tls(self) -> Member:
        """A member that requires client certificates."""
        flags = self.files.flags()
        tls = self.files.context()
        return self._start(SecureMember(self.kind, self._directory / "tls", *flags, tls=tls))

    @cached_property
    def with_auth(self) -> Member:
        """A member that requires `LOGIN`, and whose tokens expire soon."""
        return self._start_with_auth(Member(self.kind, self._directory / "auth", *AUTH_FLAGS))

    @cached_property
    def with_auth_and_tls(self) -> Member:
        """Like `with_auth`, with a server certificate."""
        flags = (*AUTH_FLAGS, *self.files.server.flags())
        directory = self._directory / "auth-tls"
        member = SecureMember(self.kind, directory, *flags, tls=self.files.context())
        return self._start_with_auth(member)

    def _start_with_auth(self, member: Member) -> Member:
        self._start(member)
        for path, body in (
            ("user/add", LOGIN),
            ("role/add", {"name": "root"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            assert _post(member, f"auth/{path}", body).status == 200
        return member

    def _start(self, member: Member) -> Member:
        member.sources = self._sources
        return self.enter_context(member).start()


def read(member: Member, api: str, prefix: str) -> Stored:
    """Make a linearizable read of a prefix that ends with a slash."""
    if api == "v2":
        response = member.request("GET", f"/v2/keys{prefix}?quorum=true")
        assert response.status in (200, 404), response
        nodes = response.json().get("node", {}).get("nodes", [])
        nodes.sort(key=lambda node: node["modifiedIndex"])
        return Stored(response.index, {node["key"]: node["value"] for node in nodes})
    keys = {"key": _encode(prefix), "range_end": _encode(prefix[:-1] + "0")}
    body = _post(member, "kv/range", {**keys, "sort_target": "MOD", "sort_order": "ASCEND"}).json()
    pairs = {_decode(pair["key"]): _decode(pair["value"]) for pair in body.get("kvs", [])}
    return Stored(int(body["header"]["revision"]), pairs)


def put_as_root(member: Member, key: str, value: str) -> None:
    body = {"key": _encode(key), "value": _encode(value)}
    wait_until(lambda: _post(member, "kv/put", body, _log_in(member)).status == 200, 30, "a put")


def let_tokens_expire(member: Member) -> None:
    """Wait until the member rejects a token that is newer than all others."""

    def has_expired() -> bool:
        token = _log_in(member)
        time.sleep(TOKEN_TTL_S + 1.2)  # polling would renew it, and etcd checks once a second
        return _post(member, "kv/range", {"key": _encode("/")}, token).status == 401

    wait_until(has_expired, 60, "a token expires")


def _log_in(member: Member) -> str:
    return _post(member, "auth/authenticate", LOGIN).json()["token"]


def _post(member: Member, path: str, body: Any, token: str = "") -> HttpResponse:
    with member.connect() as connection:
        headers = {"Authorization": token} if token else {}
        return connection.request("POST", f"/v3/{path}", json.dumps(body), headers)


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _decode(text: str) -> str:
    return base64.b64decode(text).decode()
