"""The connection of long-running commands: logging in again, retries and connection errors."""

import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from threading import Thread

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.etcdctl.client.connection import Client, SecurityConfig
from etcdpy.cli.etcdctl.errors import BAD_ARGUMENTS, BAD_INPUT, FAILED, NO_CONNECTION, CallError
from etcdpy.client.core.options import ChannelOptions
from etcdpy.pb.messages.auth import AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest
from etcdpy.pb.messages.kv import RangeResponse, Response
from etcdpy.pb.requests import RangeRequest
from tests.cli.etcdctl.in_process import run
from tests.client.core.servers import Scripted
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member

KEY = RangeRequest(b"k").encode()


def client_of(url: str, user: str = "", timeout_s: float = 10.0) -> Client:
    return Client([url], SecurityConfig(False, None, user, user), timeout_s, ChannelOptions())


def test_a_user_logs_in_again_when_the_token_has_expired(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost", "4") as member:
        admin = client_of(member.start().client_url, "root")
        admin.call("Auth/UserAdd", AuthUserAddRequest(name="root", password="root"), Response)
        admin.call("Auth/RoleAdd", AuthRoleAddRequest(name="root"), Response)
        grant = AuthUserGrantRoleRequest(user="root", role="root")
        admin.call("Auth/UserGrantRole", grant, Response)
        admin.call("Auth/AuthEnable", b"", Response)
        other = client_of(member.client_url, "root")
        other.call("KV/Range", KEY, RangeResponse)
        member.stop()
        member.start()  # which invalidates all tokens
        assert other.call("KV/Range", KEY, RangeResponse).header.revision
        other.close()
        admin.close()


def test_a_refused_connection_is_explained_at_the_timeout(
    capsys: pytest.CaptureFixture[str],
) -> None:
    endpoint = f"127.0.0.1:{free_port()}"
    client = client_of(endpoint, timeout_s=0.1)
    with pytest.raises(CallError, match=r"^context deadline exceeded$"):
        client.call("KV/Range", KEY, RangeResponse)
    assert capsys.readouterr().err.startswith(f"etcdctl: {endpoint}: connection refused")


@pytest.mark.parametrize(
    ("args", "code"),
    [
        ("get k", NO_CONNECTION),
        ("lease grant 10", NO_CONNECTION),
        ("endpoint status", NO_CONNECTION),
        ("endpoint health", NO_CONNECTION),
        ("move-leader 1", NO_CONNECTION),
        ("snapshot save s", NO_CONNECTION),
        ("get k --command-timeout=0s", FAILED),
        ("txn", BAD_INPUT),
        ("get", BAD_ARGUMENTS),
    ],
)
def test_an_unreachable_server_has_its_own_exit_code(args: str, code: int, tmp_path: Path) -> None:
    unreachable = {
        "ETCDCTL_ENDPOINTS": f"127.0.0.1:{free_port()}",
        "ETCDCTL_COMMAND_TIMEOUT": "50ms",
    }
    assert run(args.split(), unreachable, b"", str(tmp_path))[0] == code


def test_a_call_waits_for_a_server_that_starts(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.client_url
        waiting = Client([url], SecurityConfig(False, None, "", ""), 20.0, ChannelOptions())
        with ThreadPoolExecutor() as pool:
            response = pool.submit(waiting.call, "KV/Range", KEY, RangeResponse)
            member.start()
            assert response.result().header.revision
        waiting.close()


def test_a_call_is_retried_on_a_member_that_has_just_started() -> None:
    """Even a write is retried, because the member has not acted on it."""
    with Scripted((Code.UNAVAILABLE, "etcdserver: not capable")) as server:
        with closing(client_of(server.address)) as client:
            client.call("KV/Put", b"", Response)
        assert len(server.heads) == 2


@pytest.mark.slow
def test_a_server_that_closes_immediately_is_reported() -> None:
    """The command must not die of SIGPIPE, which a closed socket raises just like a pipe."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        closer = Thread(target=_close_each_connection, args=(server,), daemon=True)
        closer.start()
        endpoint = f"--endpoints=127.0.0.1:{server.getsockname()[1]}"
        for _ in range(3):  # the close races with the client's first write
            result = subprocess.run(
                [
                    sys.executable,
                    "-m",
                    "etcdpy.cli.etcdctl",
                    endpoint,
                    "get",
                    "k",
                    "--command-timeout=200ms",
                ],
                capture_output=True,
                check=False,
            )
            assert (result.returncode, b"closed immediately" in result.stderr) == (
                NO_CONNECTION,
                True,
            )
        server.shutdown(socket.SHUT_RDWR)
        closer.join()


def _close_each_connection(server: socket.socket) -> None:
    with suppress(OSError):
        while True:
            server.accept()[0].close()
