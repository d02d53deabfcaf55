"""A proxy that gets SIGTERM leaves the cluster as a member would."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import grpc
import pytest

from etcdpy.cli.serve.grpc_proxy import DRAIN_S
from etcdpy.pb import election_pb2, lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, path_of
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import GrpcProxy

pytestmark = pytest.mark.slow

REQUESTS = {"Lock/Lock": lock_pb2.LockRequest, "Election/Campaign": election_pb2.CampaignRequest}


@pytest.mark.parametrize(
    "options", [(), ("--experimental-enable-grpc-logging",)], ids=["plain", "logged"]
)
def test_waiters_leave_their_queue(options: tuple[str, ...], tmp_path: Path) -> None:
    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        member = stack.enter_context(Member(Kind.ETCDPY, tmp_path / "member")).start()
        proxy = stack.enter_context(GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", [member], *options))
        direct = stack.enter_context(Player(member.client_url))
        proxied = stack.enter_context(Player(proxy.start().client_url))

        def count_keys() -> int:
            request = rpc.RangeRequest(key=b"m/", range_end=b"m0").SerializeToString()
            return rpc.RangeResponse.FromString(direct.ask(path_of("KV/Range"), request)).count

        proxied.ask(path_of("Lock/Lock"), lock_pb2.LockRequest(name=b"m").SerializeToString())
        waiters = [
            pool.submit(proxied.ask, path_of(method), kind(name=b"m").SerializeToString())
            for method, kind in [*REQUESTS.items()] * 2
        ]
        wait_until(lambda: count_keys() == 5, DEADLINE_S, "four calls wait")
        # The proxy has seen each call's first response once it watches that call's key.
        watches = b"etcdpy_grpc_proxy_shared_watches 5\n"
        wait_until(
            lambda: watches in proxy.request("GET", "/proxy/metrics").body, DEADLINE_S, "watches"
        )
        assert proxy.stop() == -signal.SIGTERM
        assert [each.exception().code() for each in waiters] == [grpc.StatusCode.UNAVAILABLE] * 4
        assert count_keys() == 1


def test_a_pending_write_gets_its_response(tmp_path: Path) -> None:
    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        member = stack.enter_context(Member(Kind.ETCDPY, tmp_path / "member")).start()
        logging = "--experimental-enable-grpc-logging"
        proxy = stack.enter_context(GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", [member], logging))
        proxied = stack.enter_context(Player(proxy.start().client_url))
        member.send_signal(signal.SIGSTOP)
        put = pool.submit(
            proxied.ask, path_of("KV/Put"), rpc.PutRequest(key=b"a").SerializeToString()
        )
        proxy.wait_for_log("KV/Put")
        began_s = time.monotonic()
        proxy.send_signal(signal.SIGTERM)
        proxy.wait_for_log("shutting down")
        member.send_signal(signal.SIGCONT)
        assert put.exception() is None or time.monotonic() - began_s > DRAIN_S - 0.5
        assert proxy.wait_exit() == -signal.SIGTERM
