"""The transports of the Python clients: logins, `close`, outcomes, dial errors and threads."""

import asyncio
import os
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import psutil
import pytest

from etcdpy.base.error_texts import NOT_ENOUGH_STARTED, UNHEALTHY
from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core import pool as pool_module
from etcdpy.client.core.aio_session import AsyncSession
from etcdpy.client.core.credentials import LOGIN_PATH, Credentials
from etcdpy.client.core.options import CANCELED, CLOSED, ChannelOptions
from etcdpy.client.core.pool import ChannelPool
from etcdpy.client.core.retry import may_have_applied
from etcdpy.client.core.streams import StreamError
from etcdpy.http.grpc.client_call import TIMED_OUT
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.http.http2 import frames
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import INVALID_TOKEN
from tests.client.core.servers import GET, PUT, Scripted, silent_address
from tests.harness.certificates import Authority
from tests.harness.deadlines import DEADLINE_S
from tests.harness.interrupts import interrupted
from tests.harness.process import wait_until
from tests.http.server import ServerThread


class Echo(Method):
    """Requires the latest token once `token` is set, and never responds to b"hold"."""

    def __init__(self):
        self.token = None
        self.logins_count = 0
        self.held = []

    def on_message(self, call, message):
        if call.head.path == LOGIN_PATH.encode():
            self.logins_count += 1
            self.token = b"token%d" % self.logins_count
            call.reply(rpc_pb2.AuthenticateResponse(token=self.token).SerializeToString())
        elif call.head.token != self.token:
            raise RpcError(Code.UNAUTHENTICATED, INVALID_TOKEN.text)
        elif message == b"hold":
            self.held.append(call)
        else:
            call.reply(message)


@pytest.fixture
def echo():
    method = Echo()
    paths = {path.encode(): method for path in (GET, PUT, LOGIN_PATH)}
    with ServerThread(grpc=GrpcConfig(paths)) as server:
        method.address = f"127.0.0.1:{server.port}"
        yield method


@pytest.fixture
def refusing():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{unused.getsockname()[1]}"


@contextmanager
def pool_for(address):
    options = ChannelOptions()
    with closing(ChannelPool([address], None, options, Credentials(), has_tls=False)) as pool:
        yield pool


def test_concurrent_calls_share_each_login(connect, echo):
    client = connect(echo.address, user=b"root")
    messages = [b"%d" % n for n in range(40)]
    for logins_count in (1, 2):
        calls = [client.start(PUT, message) for message in messages]
        assert [call.result().message for call in calls] == messages
        assert echo.logins_count == logins_count
        echo.token = b"expired"


def test_close_ends_current_and_later_calls(connect, echo):
    client = connect(echo.address)
    held = client.start(PUT, b"hold", None)
    wait_until(lambda: bool(echo.held), DEADLINE_S, "the call has arrived")
    client.interrupt()
    later = client.start(PUT).result()
    assert (held.result().status, may_have_applied(PUT, held.result())) == (CLOSED, True)
    assert (later.status, may_have_applied(PUT, later)) == (CLOSED, False)


def test_close_ends_calls_and_watches_that_wait_for_a_server(connect, refusing):
    client = connect(refusing, user=b"root")
    call = client.start(PUT, b"", None)
    (polled, _) = client.watch(DEADLINE_S)
    client.start(GET, b"", 0.02).result()
    client.interrupt()
    assert call.result().status == CLOSED
    assert polled.exception().status == CLOSED


def test_a_watch_can_time_out_and_be_closed_while_no_server_responds(connect):
    with silent_address() as silent:
        client = connect(silent)
        polled, close = client.watch(DEADLINE_S)
        assert client.watch(0.02)[0].result() is None
        close()
        assert polled.exception().status == CANCELED


@pytest.mark.parametrize(
    ("path", "error", "is_uncertain"),
    [
        (PUT, (Code.UNAVAILABLE, "etcdserver: request timed out"), True),
        (PUT, (Code.PERMISSION_DENIED, "etcdserver: permission denied"), False),
        (PUT, (Code.UNKNOWN, "auth: permission denied"), False),
        (PUT, (Code.UNAVAILABLE, UNHEALTHY), False),
        (PUT, (Code.UNKNOWN, NOT_ENOUGH_STARTED), False),
        (PUT, (Code.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"), True),
        (GET, (Code.UNKNOWN, "context deadline exceeded"), False),
    ],
)
def test_a_failed_call_says_whether_it_may_have_applied(connect, path, error, is_uncertain):
    with Scripted(error) as server:
        result = connect(server.address).start(path).result()
    assert (result.status, may_have_applied(path, result)) == (error, is_uncertain)


def test_a_write_that_times_out_after_it_was_sent_may_have_applied(connect, echo):
    client = connect(echo.address)
    assert client.start(GET).result().status.is_ok
    result = client.start(PUT, b"hold", 0.05).result()
    assert result.status.code == Code.DEADLINE_EXCEEDED
    assert may_have_applied(PUT, result) or not echo.held
    assert client.start(GET, b"next").result().message == b"next"


def test_a_deadline_without_a_server_carries_the_dial_error(connect, refusing, caplog):
    client = connect(refusing)
    wait_until(
        lambda: client.start(PUT, b"", 0.05).result().cause == f"{refusing}: connection refused",
        DEADLINE_S,
        "a dial has failed before the deadline",
    )
    with silent_address() as silent:
        result = connect(silent).start(PUT, b"", 0.05).result()
    assert (result.status, may_have_applied(PUT, result)) == (TIMED_OUT, False)
    assert result.cause in (f"{silent}: no response", "")  # empty if no dial has begun
    assert not caplog.records


def test_a_server_that_was_never_reached_can_fail_fast(connect, refusing):
    client = connect(refusing, fails_fast=True)
    result = client.start(PUT, b"", None).result()
    assert result.status == (Code.UNAVAILABLE, f"{refusing}: connection refused")
    assert result.is_unprocessed
    with pytest.raises(StreamError, match="connection refused"):
        client.watch(DEADLINE_S)[0].result()


def test_tls_mistakes_are_explained(connect, echo, tmp_path):
    pair = Authority(tmp_path).issue("server", "server", dns=("localhost",))
    tls = ServerTls(TlsSettings(str(pair.cert), str(pair.key)), has_http2=True)
    with ServerThread(tls=tls, accepts_cleartext=False, grpc=GrpcConfig({})) as server:
        for endpoint, text in [
            (f"https://127.0.0.1:{server.port}", "certificate verify failed: "),
            (f"http://127.0.0.1:{server.port}", "use an https:// endpoint"),
            (f"https://{echo.address}", "use an http:// endpoint"),
        ]:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            client = connect(endpoint, tls=context, fails_fast=True)
            assert text in client.start(GET).result().status.text


def test_threads_beyond_the_limit_wait_for_a_channel(echo, monkeypatch):
    monkeypatch.setattr(pool_module, "CHANNELS_MAX", 1)
    messages = [b"%d" % n for n in range(50)]
    with ThreadPoolExecutor(8) as threads, pool_for(echo.address) as pool:
        assert list(threads.map(lambda one: pool.call(GET, one).message, messages)) == messages
        threads.submit(pool.call, PUT, b"hold")
        wait_until(lambda: bool(echo.held), DEADLINE_S, "the only channel is in use")
        waiting = threads.submit(pool.call, PUT, b"")
        result = pool.call(PUT, b"", timeout_s=0.02)
        assert (result.status, result.is_unprocessed) == (TIMED_OUT, True)
    assert waiting.result().status == CLOSED


def test_a_closed_pool_leaves_no_descriptors(refusing):
    before = psutil.Process().num_fds()
    with pool_for(refusing) as pool:
        pool.call(GET, b"", timeout_s=0.01)
        channel = pool.dedicate()
    assert psutil.Process().num_fds() <= before
    channel.retire()


def test_the_pool_is_usable_after_a_keyboard_interrupt(echo):
    with pool_for(echo.address) as pool:
        with interrupted(lambda: wait_until(lambda: bool(echo.held), DEADLINE_S, "the call")):
            pool.call(PUT, b"hold", timeout_s=DEADLINE_S)
        assert pool.call(GET, b"next", timeout_s=DEADLINE_S).message == b"next"


def test_a_forked_child_leaves_the_connections_of_its_parent_alone(echo):
    with pool_for(echo.address) as pool:
        assert pool.call(GET, b"parent", timeout_s=DEADLINE_S).status.is_ok
        if (pid := os.fork()) == 0:
            code = 1
            try:
                code = pool.call(GET, b"child", timeout_s=DEADLINE_S).message != b"child"
                pool.close()
            finally:
                os._exit(code)
        assert os.waitpid(pid, 0)[1] == 0
        assert pool.call(PUT, b"parent", timeout_s=DEADLINE_S).message == b"parent"


def test_a_write_avoids_an_idle_connection_that_was_pinged_and_then_closed():
    settings = frames.settings({})
    ping = frames.frame(frames.PING, 0, frames.NO_STREAM, bytes(8))
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        ThreadPoolExecutor(1) as thread,
        pool_for(f"127.0.0.1:{listener.getsockname()[1]}") as pool,
        pool.dedicate() as channel,
    ):
        connected = thread.submit(channel.connect, None)
        with listener.accept()[0] as first:
            first.sendall(settings)
            assert connected.result() is None
            first.sendall(ping)
            first.shutdown(socket.SHUT_WR)
            assert channel.call(PUT, b"", timeout_s=0.05).is_unprocessed


def test_a_session_follows_its_client_to_a_new_event_loop(echo):
    session = AsyncSession([echo.address], None, ChannelOptions(), Credentials(), has_tls=False)
    with asyncio.Runner() as first, asyncio.Runner() as second:
        assert first.run(session.call(GET, b"", timeout_s=0)).status == TIMED_OUT
        with pytest.raises(RuntimeError, match="another event loop"):
            second.run(session.call(GET, b""))
        first.close()
        assert second.run(session.call(GET, b"x")).message == b"x"
        second.run(session.close())
