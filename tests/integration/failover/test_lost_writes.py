"""A write that only the dead leader had is sent again if its client waits, and otherwise never.

The timeouts are so long that only the leader's death starts an election. Each test first sends all
its writes, lets their clients leave, and only then kills the leader.
"""

import json
import shutil
import socket
import subprocess
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest
from google.protobuf.message import Message

from etcdpy.base.go.grpc_codes import Code
from etcdpy.pb import lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness import raw_http
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import GrpcProxy, Proxy
from tests.harness.secure import Files, SecureCluster
from tests.integration.failover.client import Client
from tests.integration.failover.members import (
    HELD,
    PENDING,
    RESENT,
    freeze,
    move_leader,
    read_id,
    read_metric,
    thaw,
    wait_for_leader,
)

pytestmark = pytest.mark.slow

needs_curl = pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")

#: The election timeout has as many ticks as in a steady cluster, so the first election is at once.
OPTIONS = ("--heartbeat-interval=200", "--election-timeout=20000", "--raft-read-timeout=60s")
#: How long an Unlock outlives its client.
LASTING_UNLOCK = {"etcdpy.server.v3.concurrency.recipes._CLEANUP_TIMEOUT_S": 40}
#: The timeout of a client that gives up. If its write is not proposed by then, it proves nothing.
GIVE_UP_S = 0.3
CURL_TIMED_OUT = 28
LEASE = rpc.LeaseGrantRequest(ID=1, TTL=3_600)


class Scene:
    """Three members: the leader, the server at which the clients write, and a bystander."""

    def __init__(self, stack: ExitStack, directory: Path, files: Files | None = None) -> None:
        self.stack = stack
        self._directory = directory
        self._files = files
        self._barrier_numbers = count()
        self._pool = stack.enter_context(ThreadPoolExecutor(8))
        cluster = stack.enter_context(self._make_cluster())
        self.leader, self.server, self.bystander = cluster.members
        for member in cluster.members:
            # This leaves the v2 proxy no other member to choose.
            member.options += (f"--advertise-client-urls={self.server.client_url}",)
            member.constants |= LASTING_UNLOCK
        cluster.start()
        self.clients = {member: self.connect(member) for member in cluster.members}
        self.client = self.clients[self.server]
        move_leader(self.clients, self.leader)
        self.client.request("PUT", "/v2/keys/ready", {"value": "1"})  # the server knows its leader

    def _make_cluster(self) -> Cluster | SecureCluster:
        if self._files is None:
            return Cluster(Kind.ETCDPY, self._directory, 3, *OPTIONS, steady=True)
        # For a client with a certificate, the JSON gateway would begin with a linearizable read.
        options = (*OPTIONS, *self._files.server.flags(), *self._files.flags("peer-"))
        tls = self._files.context()
        return SecureCluster(Kind.ETCDPY, self._directory, 3, *options, tls=tls, steady=True)

    def connect(self, server: Member) -> Client:
        return self.stack.enter_context(Client(server, files=self._files))

    def start_v2_proxy(self) -> Proxy:
        # It listens without TLS, and uses the peer's files for all its connections.
        flags = [] if self._files is None else self._files.flags("peer-")
        proxy = Proxy(Kind.ETCDPY, self._directory / "v2-proxy", [self.server], *flags)
        self.stack.enter_context(proxy).start()
        wait_until(proxy.endpoints_are_known, DEADLINE_S, "the proxy knows the server")
        return proxy

    def start_grpc_proxy(self) -> GrpcProxy:
        proxy = GrpcProxy(Kind.ETCDPY, self._directory / "grpc-proxy", [self.server])
        return self.stack.enter_context(proxy).start()

    @contextmanager
    def proposing(self) -> Iterator[None]:
        """Wait at the end of the block until the server has forwarded one more write."""
        pending_count = read_metric(self.server, PENDING)
        yield

        def is_forwarded() -> bool:
            is_proposed = read_metric(self.server, PENDING) > pending_count
            return is_proposed and read_metric(self.server, HELD) == 0

        wait_until(is_forwarded, DEADLINE_S, "the write is forwarded")

    def send(self, write: Callable[..., object], *arguments: object) -> Future:
        """Start a write whose client waits, and return once it is forwarded."""
        with self.proposing():
            return self._pool.submit(write, *arguments)

    def pass_barrier(self, client: Client) -> None:
        """Wait until the server has seen what the client has sent. No proxy can cache this read."""
        key = b"barrier-%d" % next(self._barrier_numbers)
        client.call("KV/Range", rpc.RangeRequest(key=key, serializable=True))

    def replace_leader(self) -> None:
        self.leader.kill()
        thaw(self.bystander)
        wait_for_leader([self.server, self.bystander])


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    with ExitStack() as stack:
        yield Scene(stack, tmp_path)


# Clients that wait


def test_a_write_whose_client_waits_is_applied_once(scene: Scene) -> None:
    index_before = scene.client.read_index()
    form = {"value": "1"}
    freeze(scene.leader)
    writes = [
        scene.send(scene.connect(scene.server).request, "PUT", "/v2/keys/put", form),
        scene.send(scene.connect(scene.server).request, "POST", "/v2/keys/queue", form),
        scene.send(scene.connect(scene.server).call, "KV/Put", rpc.PutRequest(key=b"put")),
    ]

    scene.replace_leader()

    for write in writes:
        write.result()
    assert scene.client.read_index() == index_before + 2
    assert scene.client.read_values("/v2/keys/queue") == ["1"]
    assert scene.client.read_version(b"put") == 1
    assert read_metric(scene.server, RESENT) == len(writes)


def test_a_new_user_and_a_login_survive_the_leader(scene: Scene) -> None:
    """Both begin with a linearizable read, which a frozen leader would not confirm.

    A leader that is handing over to a frozen member confirms reads, and only queues the writes.
    """
    operator = scene.clients[scene.leader]
    operator.enable_v3_auth()
    operator.log_in()
    handover = rpc.MoveLeaderRequest(targetID=read_id(scene.bystander))
    handover_count = scene.leader.log_text().count("starts leadership transfer")
    scene.client.use_password()
    scene.client.read_index()  # the server has applied the operator's login
    freeze(scene.bystander)
    operator.begin("Maintenance/MoveLeader", handover, None)
    scene.leader.wait_for_log("starts leadership transfer", handover_count + 1)
    user = json.dumps({"user": "alice", "password": "pw"})
    administrator = scene.connect(scene.server)
    administrator.use_password()
    creation = scene.send(administrator.request, "PUT", "/v2/auth/users/alice", user)
    login = scene.send(scene.client.log_in)
    wait_until(lambda: read_metric(scene.leader, HELD) == 2, DEADLINE_S, "the leader has both")

    scene.replace_leader()

    assert creation.result().status == 201
    login.result()
    scene.client.read_revision()  # the token is valid
    assert read_metric(scene.server, RESENT) == 2


# Clients that give up. Each write has its own key, which names the case if it is applied.


def give_up_over_http(scene: Scene, entrance: Member) -> None:
    """Abandon v2 writes and the JSON gateway's, both with curl's timeout and with a half-close."""
    for method, path, body in make_http_writes(f"curl-{entrance.name}"):
        command = ["curl", "-s", "--noproxy", "*", "-m", str(GIVE_UP_S), "-X", method, "-d", body]
        curl = subprocess.run([*command, entrance.client_url + path], check=False)
        assert curl.returncode == CURL_TIMED_OUT
    entrance.request("GET", "/v2/keys/?quorum=false")  # the server has read those requests

    for method, path, body in make_http_writes(f"half-close-{entrance.name}"):
        sock = scene.stack.enter_context(raw_http.connect(entrance.client_port))
        request = raw_http.request(
            method.encode(), path.encode(), raw_http.FORM_HEAD, body.encode(), is_last=False
        )
        with scene.proposing():
            sock.sendall(request)
        sock.shutdown(socket.SHUT_WR)
    entrance.request("GET", "/v2/keys/?quorum=false")  # the server has seen the EOFs


def make_http_writes(name: str) -> Sequence[tuple[str, str, str]]:
    gateway_put = json.dumps({"key": b64encode(f"gateway-{name}".encode()).decode()})
    return [("PUT", f"/v2/keys/{name}", "value=1"), ("POST", "/v3/kv/put", gateway_put)]


def give_up_over_grpc(scene: Scene, entrance: Member) -> None:
    """Abandon Put and Lock calls with a deadline and with a cancellation."""
    client = scene.connect(entrance)
    for method, request in make_grpc_writes(f"deadline-{entrance.name}"):
        result = client.begin(method, request, GIVE_UP_S).read_response()
        assert result.status.code == Code.DEADLINE_EXCEEDED
    scene.pass_barrier(client)

    for method, request in make_grpc_writes(f"cancel-{entrance.name}"):
        with scene.proposing():
            stream = client.begin(method, request, None)
        stream.cancel()
    scene.pass_barrier(client)


def make_grpc_writes(name: str) -> Sequence[tuple[str, Message]]:
    lock = lock_pb2.LockRequest(name=f"lock-{name}".encode(), lease=LEASE.ID)
    return [("KV/Put", rpc.PutRequest(key=name.encode())), ("Lock/Lock", lock)]


def check_that_nothing_else_is_applied(scene: Scene) -> None:
    """Replace the leader under one more write, whose client waits. It is the last to be resent."""
    last = scene.send(scene.connect(scene.server).request, "PUT", "/v2/keys/last", {"value": "1"})

    scene.replace_leader()

    last.result()
    nodes = scene.client.request("GET", "/v2/keys/?quorum=true").json()["node"]["nodes"]
    everything = scene.client.call("KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0"))
    keys = {node["key"] for node in nodes} | {kv.key.decode() for kv in everything.kvs}
    assert keys == {"/ready", "/last"}
    assert everything.header.revision == 1  # no lock was taken and cleaned up either
    assert read_metric(scene.server, RESENT) == 1


@needs_curl
def test_a_write_whose_http_client_gave_up_never_takes_effect(scene: Scene) -> None:
    proxy = scene.start_v2_proxy()
    freeze(scene.leader)
    give_up_over_http(scene, scene.server)
    give_up_over_http(scene, proxy)
    check_that_nothing_else_is_applied(scene)


@needs_curl
def test_the_v2_proxy_reports_over_tls_that_its_client_gave_up(tmp_path: Path) -> None:
    with ExitStack() as stack:
        scene = Scene(stack, tmp_path, Files.make(tmp_path / "files"))
        proxy = scene.start_v2_proxy()
        freeze(scene.leader)
        give_up_over_http(scene, proxy)
        check_that_nothing_else_is_applied(scene)


def test_a_write_whose_grpc_client_gave_up_never_takes_effect(scene: Scene) -> None:
    proxy = scene.start_grpc_proxy()
    scene.client.call("Lease/LeaseGrant", LEASE)
    freeze(scene.leader)
    give_up_over_grpc(scene, scene.server)
    give_up_over_grpc(scene, proxy)
    check_that_nothing_else_is_applied(scene)


@pytest.mark.parametrize("has_proxy", [False, True], ids=["member", "proxy"])
def test_a_write_whose_grpc_client_closed_its_connection_never_takes_effect(
    scene: Scene, has_proxy: bool
) -> None:
    entrance = scene.start_grpc_proxy() if has_proxy else scene.server
    scene.client.call("Lease/LeaseGrant", LEASE)
    freeze(scene.leader)
    for method, request in make_grpc_writes("close"):
        with Client(entrance) as leaving:
            with scene.proposing():
                leaving.begin(method, request, None)
            scene.pass_barrier(leaving)  # with unread input, the close would be a reset
    scene.pass_barrier(scene.connect(entrance))
    check_that_nothing_else_is_applied(scene)


def test_an_unlock_whose_client_has_left_still_releases_the_lock(scene: Scene) -> None:
    scene.client.call("Lease/LeaseGrant", LEASE)
    held_keys: dict[Client, bytes] = {}
    for entrance in (scene.server, scene.start_grpc_proxy()):
        client = scene.connect(entrance)
        request = lock_pb2.LockRequest(name=entrance.name.encode(), lease=LEASE.ID)
        held_keys[client] = client.call("Lock/Lock", request).key
    freeze(scene.leader)
    for client, key in held_keys.items():
        with scene.proposing():
            stream = client.begin("Lock/Unlock", lock_pb2.UnlockRequest(key=key), None)
        stream.cancel()
        scene.pass_barrier(client)

    scene.replace_leader()

    scene.client.call("KV/Put", rpc.PutRequest(key=b"last"))  # it cannot overtake a resent write
    assert [key for key in held_keys.values() if scene.client.read_version(key)] == []
    assert read_metric(scene.server, RESENT) == len(held_keys)
