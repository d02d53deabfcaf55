"""Peers reach each other even if each DNS lookup outlasts a dial, as with a dead name server."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from etcdpy.base import lookups
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.http.tls.certificates import CertificateNames
from etcdpy.http.tls.source_check import describe_source_mismatch
from etcdpy.server.bootstrap.joining import RunningCluster, get_local_id
from etcdpy.tree.stored_membership import Member
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.dns import NameServer
from tests.harness.process import Kind, wait_until
from tests.harness.resolver import fake_resolver


class Resolver:
    """Replaces the system's resolver. Its lookups hang while `responds` is cleared."""

    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        self.responds = threading.Event()
        self.responds.set()

    def getaddrinfo(self, name: bytes, *_: object, **__: object) -> list[Any]:
        self.responds.wait()
        if name.decode() not in self.addresses:
            raise socket.gaierror(socket.EAI_NONAME, "no such host")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (self.addresses[name.decode()], 0))]

    def gethostbyaddr(self, ip: str) -> list[str]:
        self.responds.wait()
        return [name for name in self.addresses if self.addresses[name] == ip] or ["other.test"]

    def finish(self) -> None:
        """Let the hanging lookups end, and wait for them."""
        self.responds.set()
        wait_until(lambda: not lookups._RUNNING, DEADLINE_S, "the end of the lookups")


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch) -> Iterator[Resolver]:
    resolver = Resolver()
    monkeypatch.setattr(socket, "getaddrinfo", resolver.getaddrinfo)
    monkeypatch.setattr(socket, "gethostbyaddr", resolver.gethostbyaddr)
    monkeypatch.setattr("etcdpy.http.tls.source_check._query_all_names", _find_nothing)
    monkeypatch.setattr(lookups, "_RUNNING", {})
    monkeypatch.setattr(lookups, "_REMEMBERED", {}, raising=False)
    yield resolver
    resolver.finish()


def _find_nothing(_ip: str) -> list[str]:
    return []


def find_dialled_address() -> str:
    """Return the address at which a new client reaches peer.test, or "" if it does not."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + writer.get_extra_info("sockname")[0].encode())
        writer.close()

    async def ask() -> bytes | None:
        async with await asyncio.start_server(answer, "127.0.0.1") as first:
            port = first.sockets[0].getsockname()[1]
            second = await asyncio.start_server(answer, "127.0.0.2", port)
            async with second, PeerClient(None) as client:
                return await client.find(f"http://peer.test:{port}", DEADLINE_S, bytes_max=100)

    return (asyncio.run(ask()) or b"").decode()


def test_a_slow_lookup_stalls_no_request_and_corrects_the_next(resolver: Resolver) -> None:
    resolver.addresses["peer.test"] = "127.0.0.1"
    assert find_dialled_address() == "127.0.0.1"
    resolver.addresses["peer.test"] = "127.0.0.2"
    resolver.responds.clear()
    assert find_dialled_address() == "127.0.0.1"
    resolver.finish()
    resolver.responds.clear()
    assert find_dialled_address() == "127.0.0.2"


def test_a_working_resolver_always_decides(
    resolver: Resolver, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Containers that restart together can swap their addresses."""
    monkeypatch.setattr("etcdpy.base.dialing.PATIENCE_S", DEADLINE_S, raising=False)
    for address in ("127.0.0.1", "127.0.0.2", "127.0.0.1"):
        resolver.addresses["peer.test"] = address
        assert find_dialled_address() == address
    resolver.addresses.clear()
    assert find_dialled_address() == ""


@pytest.mark.parametrize("host", ["a.peers.test", "*.peers.test"])
def test_a_certificate_matches_its_address_until_a_lookup_says_otherwise(
    resolver: Resolver, host: str
) -> None:
    def is_accepted() -> bool:
        names = CertificateNames("peer", (), ("first.test", "second.test", host))
        return not asyncio.run(describe_source_mismatch(names, "127.0.0.2"))

    resolver.addresses["a.peers.test"] = "127.0.0.2"
    assert is_accepted()
    resolver.finish()
    resolver.responds.clear()
    assert is_accepted()
    resolver.addresses.clear()
    resolver.finish()
    assert not is_accepted()


def test_the_oldest_results_are_forgotten(
    resolver: Resolver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lookups, "REMEMBERED_MAX", 2)
    resolver.addresses = dict.fromkeys(("a.test", "b.test", "c.test"), "127.0.0.1")
    for name in ("a.test", "b.test", "a.test", "c.test"):
        lookups.start_lookup(name).wait(DEADLINE_S)
    assert list(filter(lookups.last_addresses, resolver.addresses)) == ["a.test", "c.test"]


@pytest.mark.parametrize(("listed", "count"), [("n{}.test", 0), ("10.0.0.{}", 3)])
def test_a_joining_member_looks_up_no_more_than_it_must(
    monkeypatch: pytest.MonkeyPatch, listed: str, count: int
) -> None:
    """All lookups share one deadline, which six slow ones use up."""
    asked = fake_resolver(monkeypatch, {f"n{i}.test": f"10.0.0.{i}" for i in (1, 2, 3)})
    members = [Member(id=i, name=f"n{i}", peer_urls=(f"http://n{i}.test:1",)) for i in (1, 2, 3)]
    initial = [
        Member(id=0, name=f"n{i}", peer_urls=(f"http://{listed.format(i)}:1",)) for i in (3, 2, 1)
    ]
    assert asyncio.run(get_local_id(RunningCluster(1, tuple(members)), "n2", initial)) == 2
    assert len(asked) == count


class NamedMember(ClusterMember):
    """A member with a host name, which queries only the test's name server."""

    names: NameServer

    @property
    def advertised_peer_url(self) -> str:
        return f"http://{self.name}.peers.test:{self.peer_port}"

    def arguments(self) -> list[str]:
        return self.names.private(*super().arguments())


@pytest.mark.slow
def test_a_member_rejoins_while_the_first_name_server_is_down(tmp_path) -> None:
    with (
        NameServer(tmp_path) as names,
        NameServer(tmp_path) as dead,
        Cluster(Kind.ETCDPY, tmp_path, 0, "--enable-v2") as cluster,
    ):
        names.resolv_conf.write_text(f"nameserver {names.address}\n")
        for name in ("m1", "m2"):
            member = NamedMember(Kind.ETCDPY, tmp_path / name, *cluster.options, name=name)
            member.names = names
            cluster.members.append(member)
            names.add(f"{name}.peers.test", "A", "127.0.0.1")
            dead.silent.add(f"{name}.peers.test.")
        first, second = cluster.start().members
        first.request("PUT", "/v2/keys/greeting", {"value": "hello"})

        first.kill()
        second.kill()
        names.resolv_conf.write_text(f"nameserver {dead.address}\nnameserver {names.address}\n")
        first.launch()
        first.wait_for_log("the DNS lookup of m2.peers.test has not finished")
        second.start()
        assert b"hello" in second.request("GET", "/v2/keys/greeting").body
