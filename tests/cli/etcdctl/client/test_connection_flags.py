"""The global flags that configure the connection take effect."""

import socket
from contextlib import ExitStack

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.etcdctl.errors import FAILED, NO_CONNECTION
from etcdpy.cli.etcdctl.v2.client import Client as V2Client
from etcdpy.cli.etcdctl.v2.client import V2Request
from etcdpy.http.http2 import frames
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.pb.messages.kv import KeyValue, RangeResponse
from tests.cli.etcdctl import in_process
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.running import BOTH, OURS, Running
from tests.client.core.servers import Scripted, silent_address
from tests.harness.certificates import SERVER_AUTH
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.http.tls import kinds
from tests.server.proxy.v2.serving import ScriptedMember, read_head

pytestmark = LEAVES_SOCKETS


def ctl(address, *args):
    code, _, err = in_process.run([f"--endpoints={address}", *args], {}, b"", "/")
    return code, err.decode()


@BOTH
def test_a_command_waits_for_a_server_that_is_starting(program, tmp_path):
    with Member(Kind.ETCDPY, tmp_path) as member:
        # A busy machine may need more than the default timeouts to start a member.
        args = ("--dial-timeout=40s", "--command-timeout=40s", "--user=a:b", "put", "a", "b")
        with Running(program, [member.client_url], *args) as put:
            member.start()
            assert (*put.end(), put.out) == (0, "", "OK\n")


@BOTH
def test_a_dial_timeout_of_0_is_no_limit(program):
    args = ("--dial-timeout=0", "put", "a", "b")
    with Scripted() as server, Running(program, [server.address], *args) as put:
        assert put.end() == (0, "")


@pytest.mark.slow
def test_the_dial_timeout_ends_an_attempt_and_another_follows():
    with socket.create_server(("127.0.0.1", 0)) as silent, ExitStack() as stack:
        silent.settimeout(10)  # less than an attempt takes with --dial-timeout=0
        url = f"https://127.0.0.1:{silent.getsockname()[1]}"
        args = ("--dial-timeout=50ms", "--command-timeout=1m", "get", "a")
        with Running(OURS, [url], *args) as get:
            for _ in range(4):
                stack.enter_context(silent.accept()[0])
            assert get.process.poll() is None


def test_nothing_is_sent_to_a_server_that_never_responds():
    with silent_address() as address:
        code, error = ctl(address, "--command-timeout=50ms", "put", "a", "b")
    assert (code, "starting or hung" in error) == (NO_CONNECTION, True)


def test_message_sizes_are_limited():
    large = RangeResponse(kvs=[KeyValue(key=b"k", value=bytes(2000))]).encode()
    with Scripted(response=large) as server:
        code, error = ctl(server.address, "--max-request-bytes=100", "put", "k", "v" * 100)
        assert (code, server.heads) == (FAILED, [])
        assert "trying to send message larger than max (105 vs. 100)" in error
        code, error = ctl(server.address, "--max-recv-bytes=1000", "get", "k")
        assert (code, f"larger than max ({len(large)} vs. 1000)" in error) == (FAILED, True)
        assert ctl(server.address, "--max-recv-bytes=3000", "get", "k") == (0, "")
        code, error = ctl(server.address, "--max-recv-bytes=1", "--max-request-bytes=2", "get", "k")
        assert (code, "must be greater than send limit" in error) == (NO_CONNECTION, True)


@pytest.mark.parametrize("user", [[], ["--user=ignored"]])
def test_a_jwt_is_sent_as_it_is_and_never_replaced(user):
    with Scripted((Code.UNAUTHENTICATED, "etcdserver: invalid auth token")) as server:
        args = ("--auth-jwt-token=a.b.c", *user, "get", "k")
        assert ctl(server.address, *args) == (FAILED, "Error: etcdserver: invalid auth token\n")
        assert ctl(server.address, *args) == (0, "")
        assert [head.token for head in server.heads] == [b"a.b.c"] * 2


def test_a_new_connection_gets_past_a_hanging_member_behind_a_load_balancer():
    with socket.create_server(("127.0.0.1", 0)) as balancer:
        balancer.settimeout(10)  # less than the first attempt may stay pending
        address = f"127.0.0.1:{balancer.getsockname()[1]}"
        args = ("--dial-timeout=500ms", "--command-timeout=1m", "put", "a", "b")
        with Running(OURS, [address], *args), balancer.accept()[0], balancer.accept()[0] as second:
            second.settimeout(DEADLINE_S)
            second.sendall(frames.settings({}))
            received = b""
            while b"KV/Put" not in received:
                data = second.recv(4096)
                assert data
                received += data


def test_a_v2_watch_skips_a_member_that_hangs():
    event = b'{"action":"set","node":{"key":"/k","value":"shown","modifiedIndex":2}}'

    def respond(connection):
        read_head(connection)
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(event), event))

    with silent_address() as silent, ScriptedMember(respond) as member:
        client = V2Client([f"http://{silent}", member.url], None, "", 0.2, is_verbose=False)
        client.begin(DEADLINE_S)
        assert client.send(V2Request("GET", "/v2/keys/k?wait=true", is_watch=True)).body == event


@pytest.mark.parametrize("name", ["CA signed again", "extended usage any", "expired"])
def test_a_server_certificate_is_verified_by_gos_rules(name, tmp_path):
    case = kinds.cases(SERVER_AUTH)[name]
    pair = case.write(tmp_path)
    trusted = kinds.write_trusted(tmp_path / "ca.pem", {name: case})
    tls = ServerTls(TlsSettings(str(pair.cert), str(pair.key)), has_http2=True)
    with Scripted(tls=tls, accepts_cleartext=False) as server:
        code, error = ctl(
            f"https://{server.address}", f"--cacert={trusted}", "--dial-timeout=0", "get", "k"
        )
    assert code == (0 if case.is_accepted else NO_CONNECTION), error
