"""Without a quorum, no process keeps the descriptor of a client that has given up."""

import time
from contextlib import ExitStack

import psutil

from etcdpy.base.system.tcp_options import PROMPT_EOF_S
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, wait_until
from tests.harness.proxy import GrpcProxy, Proxy
from tests.harness.raw_http import connect, request
from tests.server.waiting_requests import REQUESTS

#: This makes the request timeout 105 s, so no request ends by itself within `CLOSING_S`.
PATIENT = ("--heartbeat-interval=500", "--election-timeout=50000")
CLOSING_S = 60
HTTP_REQUESTS = [
    *REQUESTS,
    request(b"GET", b"/v2/browse/list?path=/"),
    request(b"POST", b"/v3/kv/range", b"", b'{"key": "YQ=="}'),
    request(b"POST", b"/v3/kv/put", b"", b'{"key": "YQ=="}'),
]
CALLS = {"Range": rpc.RangeRequest(key=b"a"), "Put": rpc.PutRequest(key=b"a")}


class TcpGateway(GrpcProxy):
    """`etcdpy gateway` in front of `members`."""

    def arguments(self):
        endpoints = ",".join(member.client_url for member in self._members)
        flags = ["--endpoints", endpoints, "--listen-addr", self.address]
        return [*self.kind.command(), "gateway", "start", *flags]


def count_abandoned(server):
    """Return the sockets of a process whose other end is closed."""
    connections = psutil.Process(server.pid).net_connections()
    return sum(connection.status == psutil.CONN_CLOSE_WAIT for connection in connections)


def test_each_entrance_frees_the_descriptors(tmp_path):
    with ExitStack() as stack:
        cluster = Cluster(Kind.ETCDPY, tmp_path, 2, *PATIENT, "--enable-console", steady=True)
        stack.enter_context(cluster).start()
        member = cluster.leader()
        v2_proxy = Proxy(Kind.ETCDPY, tmp_path / "v2", [member])
        grpc_proxy = GrpcProxy(Kind.ETCDPY, tmp_path / "grpc", [member])
        gateway = TcpGateway(Kind.ETCDPY, tmp_path / "tcp", [member])
        v2_proxy.constants = {"etcdpy.server.proxy.v2.relay.HALF_CLOSED_S_MAX": 1000}
        for proxy in (v2_proxy, grpc_proxy, gateway):
            stack.enter_context(proxy).start()
        wait_until(v2_proxy.endpoints_are_known, CLOSING_S, "the proxy knows the members")
        cluster.followers()[0].kill()

        with ExitStack() as clients:
            for server in (member, v2_proxy, gateway):
                for data in HTTP_REQUESTS:
                    clients.enter_context(connect(server.client_port)).sendall(data)
            for server in (member, grpc_proxy, gateway):
                client = clients.enter_context(BlockingClient([server.client_url]))
                for name, message in CALLS.items():
                    call = client.open(f"/etcdserverpb.KV/{name}")
                    call.send(message.SerializeToString(), is_last=True)
                client.wait(timeout_s=0)  # this sends the calls
            time.sleep(3 * PROMPT_EOF_S)  # by the kernel's clock

        for server in (v2_proxy, grpc_proxy, gateway, member):
            what = f"{server.directory.name} has closed the connections"
            wait_until(lambda server=server: not count_abandoned(server), CLOSING_S, what)
