"""A peer's certificate must name the address that it connects from, as in etcd.

Source: spec/v2/tls.md section 4.
"""

import http.client
from collections.abc import Iterator
from contextlib import closing

import dns.reversename
import pytest

from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.dns import NameServer
from tests.harness.process import Kind
from tests.harness.secure import UNANSWERED, Files, SecureMember

HOSTS = """
127.0.0.1 localhost
127.9.0.2 first.other.test alias.aliases.test  # a comment.comments.test
127.9.0.2 second.lines.test
127.9.0.4 listed.test
127.9.0.5 0x7f090005
"""


class Peer(SecureMember):
    """A member that queries only the test's name server."""

    names: NameServer
    files: Files

    def arguments(self) -> list[str]:
        return self.names.private(*super().arguments())

    def accepts(self, source: str, *hosts: str) -> bool:
        pair = self.files.authority.issue("peer", "peer", ips=(), dns=hosts)
        context = client_context(self.files.authority, pair)
        connection = http.client.HTTPSConnection(
            "127.0.0.1",
            self.peer_port,
            timeout=DEADLINE_S,
            source_address=(source, 0),
            context=context,
        )
        with closing(connection):
            try:
                connection.request("GET", "/version")
                return connection.getresponse().status == 200
            except UNANSWERED:
                return False


@pytest.fixture(
    scope="module", params=[Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.soak)]
)
def peer(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Peer]:
    directory = tmp_path_factory.mktemp("source")
    files = Files.make(directory)
    with NameServer(directory) as names:
        names.hosts = directory / "hosts"
        names.hosts.write_text(HOSTS)
        pointers = ("a.first.test.", "b.second.test.", "c.third.test.")
        names.add(str(dns.reversename.from_address("127.9.0.1")), "PTR", *pointers)
        names.add(str(dns.reversename.from_address("127.9.0.2")), "PTR", "d.hidden.test.")
        names.add("forward.test", "A", "127.9.0.9", "127.9.0.3")
        flags = [*files.flags(), *files.flags("peer-")]
        member = Peer(request.param, directory, *flags, tls=files.context(), has_peer_tls=True)
        with member:
            member.names = names
            member.files = files
            yield member.start()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "host", "is_accepted"),
    [
        ("127.9.0.1", "*.first.test", True),
        ("127.9.0.1", "*.second.test", True),
        ("127.9.0.1", "c.third.test", True),
        ("127.9.0.1", "*.fourth.test", False),
        ("127.9.0.2", "*.aliases.test", True),
        ("127.9.0.2", "*.lines.test", True),
        ("127.9.0.2", "*.comments.test", False),
        ("127.9.0.2", "*.hidden.test", False),
        ("127.9.0.3", "FORWARD.test", True),
        ("127.9.0.4", "forward.test", False),
        ("127.9.0.4", "listed.test.", True),
        ("127.0.0.1", "localhost", True),
        ("127.0.0.1", "127.0.0.1", True),
    ],
)
def test_every_name_of_the_address_counts(
    peer: Peer, source: str, host: str, is_accepted: bool
) -> None:
    assert peer.accepts(source, host) == is_accepted


@pytest.mark.slow
@pytest.mark.parametrize(
    "host",
    ["localhost\0.invalid", "127.0.0.1\0", "127.1", "0x7f000001", "0177.0.0.1", "*", "", "a..b"],
)
def test_a_name_that_only_the_c_library_would_resolve_matches_nothing(
    peer: Peer, host: str
) -> None:
    assert not peer.accepts("127.0.0.1", host)


@pytest.mark.slow
def test_a_reverse_lookup_that_returns_no_host_name_matches_nothing(peer: Peer) -> None:
    if peer.kind is Kind.ETCD:
        pytest.skip("this rule is our own")
    assert not peer.accepts("127.9.0.5", "0x7f090005")


def test_hanging_lookups_do_not_hide_a_name_that_matches(peer: Peer) -> None:
    if peer.kind is Kind.ETCD:
        pytest.skip("etcd waits for each lookup in turn")
    peer.names.silent |= {str(dns.reversename.from_address("127.9.0.9")), "hangs.test."}
    peer.names.resolv_conf.write_text(f"nameserver {peer.names.address}\noptions timeout:30\n")
    assert peer.accepts("127.9.0.9", "hangs.test", "forward.test")
