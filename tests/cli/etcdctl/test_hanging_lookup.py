"""A DNS lookup that hangs delays no other endpoint, and no command beyond its timeout."""

import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.harness.dns import NameServer
from tests.harness.process import Kind, Member

#: The resolver waits for a minute, so a program that waits for it misses this deadline.
DEADLINE_S = 25
HANGS = "http://hangs.test:2379"


@pytest.fixture(scope="module")
def names(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NameServer]:
    with NameServer(tmp_path_factory.mktemp("names")) as server:
        server.resolv_conf.write_text(f"nameserver {server.address}\noptions timeout:30\n")
        server.silent.add("hangs.test.")
        server.add("healthy.test", "A", "127.0.0.1")
        yield server


@pytest.fixture(scope="module")
def healthy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member")) as member:
        yield f"http://healthy.test:{member.start().client_port}"


def run(names: NameServer, *args: str) -> subprocess.CompletedProcess[str]:
    command = names.private(sys.executable, *args)
    return subprocess.run(command, check=False, capture_output=True, text=True, timeout=DEADLINE_S)


def test_etcdctl_uses_the_healthy_endpoint(names: NameServer, healthy: str) -> None:
    flags = (f"--endpoints={HANGS},{healthy}", "--command-timeout=20s")
    result = run(names, "-m", "etcdpy.cli.etcdctl", *flags, "put", "a", "b")
    assert (result.stdout, result.stderr) == ("OK\n", "")


def test_etcdctl_times_out_and_names_the_lookup(names: NameServer) -> None:
    flags = (f"--endpoints={HANGS}", "--command-timeout=100ms")
    result = run(names, "-m", "etcdpy.cli.etcdctl", *flags, "get", "a")
    assert result.returncode != 0
    assert f"{HANGS}: the DNS lookup of hangs.test timed out" in result.stderr


@pytest.mark.parametrize(
    "program",
    [
        "with etcdpy.Client(sys.argv[1:]) as client: client.put('a', 'b')",
        "async def main():\n"
        "    async with etcdpy.AsyncClient(sys.argv[1:]) as client: await client.put('a', 'b')\n"
        "asyncio.run(main())",
    ],
    ids=["blocking", "asyncio"],
)
def test_a_python_client_uses_the_healthy_endpoint_and_exits(
    names: NameServer, healthy: str, program: str
) -> None:
    result = run(names, "-c", f"import asyncio, sys, etcdpy\n{program}", HANGS, healthy)
    assert (result.returncode, result.stderr) == (0, "")


def test_the_v2_etcdctl_moves_on_to_the_healthy_endpoint(names: NameServer, healthy: str) -> None:
    flags = (f"--endpoints={HANGS},{healthy}", "--no-sync", "--timeout=1s", "--total-timeout=20s")
    program = (
        "import os, runpy; os.environ['ETCDCTL_API'] = '2';"
        " runpy.run_module('etcdpy.cli.etcdctl', run_name='__main__')"
    )
    assert run(names, "-c", program, *flags, "ls").returncode == 0
    alone = (f"--endpoints={HANGS}", "--no-sync", "--timeout=100ms")
    assert run(names, "-c", program, *alone, "ls").returncode != 0


def test_a_member_reaches_a_peer_while_the_lookups_of_others_hang(
    names: NameServer, healthy: str
) -> None:
    names.silent |= {f"{number}.hangs.test." for number in range(4)}
    program = """if True:
        import asyncio, sys, uvloop
        from etcdpy.cluster.peers.client import PeerClient
        async def main():
            async with PeerClient(None) as client:
                urls = [f"http://{number}.hangs.test:2380/" for number in range(4)]
                await asyncio.gather(*(client.find(url, 0.2, 1000) for url in urls))
                assert await client.find(sys.argv[1] + "/version", 20, 1000)
        uvloop.run(main())
    """
    result = run(names, "-c", program, healthy)
    assert (result.returncode, result.stderr) == (0, "")
