"""A cut affects only the requested direction between the two given members."""

import socket
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Cut, Rule
from tests.harness.links import Links, between, isolation
from tests.harness.plugin import ORIGINAL_FIRST
from tests.harness.process import wait_until

pytestmark = pytest.mark.soak

pytest_plugins = ("tests.harness.plugin",)

#: Neither a stall nor the one-way cut may cause an election before a write is done.
TIMERS = ("--heartbeat-interval=50", "--election-timeout=2000")


@pytest.fixture(params=ORIGINAL_FIRST)
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(request.param, tmp_path, 3, *TIMERS, links=True) as one:
        yield one.start()


def names(members: list[ClusterMember]) -> list[str]:
    return [member.name for member in members]


def write(member: ClusterMember, value: str) -> None:
    response = member.request("PUT", "/v2/keys/a", {"value": value}, deadline_s=DEADLINE_S)
    assert response.status in (200, 201), response


def shows(member: ClusterMember, value: str) -> bool:
    response = member.try_request("GET", "/v2/keys/a?quorum=false", deadline_s=DEADLINE_S)
    return response is not None and response.json().get("node", {}).get("value") == value


@pytest.mark.parametrize("how", list(Cut))
def test_an_isolated_leader_is_replaced_and_catches_up(cluster: Cluster, how: Cut) -> None:
    assert cluster.links is not None
    former = cluster.leader()
    write(former, "1")
    others = [member for member in cluster.members if member is not former]
    cluster.links.split([former.name], names(others), how=how)

    def has_new_leader() -> bool:
        return cluster.find_leader() in others

    wait_until(has_new_leader, DEADLINE_S, "another leader")
    write(others[0], "2")
    assert shows(former, "1")
    cluster.links.heal()
    wait_until(lambda: shows(former, "2"), DEADLINE_S, "the write at the former leader")


def test_a_one_way_cut_does_not_affect_the_other_links(cluster: Cluster) -> None:
    """A follower that the leader cannot reach does not see new writes."""
    assert cluster.links is not None
    leader = cluster.leader()
    unreachable, other = cluster.followers()
    write(leader, "1")
    wait_until(lambda: shows(unreachable, "1"), DEADLINE_S, "the first write")
    cluster.links.cut([(leader.name, unreachable.name)])
    write(leader, "2")
    wait_until(lambda: shows(other, "2"), DEADLINE_S, "the write at the third member")
    assert shows(unreachable, "1")
    cluster.links.heal()
    wait_until(lambda: shows(unreachable, "2"), DEADLINE_S, "the write after the cut")


def test_slow_and_lossy_links_still_carry_everything(cluster: Cluster) -> None:
    assert cluster.links is not None
    all_names = names(cluster.members)
    rule = Rule(delay_s=0.01, jitter_s=0.02, bytes_s=1 << 20, loss=0.02)
    cluster.links.set_rules(dict.fromkeys(between(*([name] for name in all_names)), rule))
    for number in range(50):
        write(cluster.members[number % 3], str(number))
    for member in cluster.members:
        wait_until(partial(shows, member, "49"), DEADLINE_S, f"all at {member.name}")


def test_a_member_is_reached_at_its_new_address(cluster: Cluster) -> None:
    for number, member in enumerate(list(cluster.members)):
        cluster.move(member)
        write(cluster.leader(), str(number))
        wait_until(partial(shows, member, str(number)), DEADLINE_S, f"the write at {member.name}")


@pytest.mark.parametrize(
    ("line", "pair"),
    [(b"POST /raft", ("a", "b")), (b"GET /raft/stream/message/1", ("b", "a"))],
    ids=["message", "stream"],
)
def test_a_cut_applies_to_a_connection_that_began_without_a_sender(
    line: bytes, pair: tuple[str, str]
) -> None:
    """etcd reuses the connection of a probe, which names no sender."""
    probe = b"GET /raft/probing HTTP/1.1\r\n\r\n"
    with Links() as links, socket.create_server(("127.0.0.1", 0)) as listener:
        port = links.listen("b", listener.getsockname()[1])
        links.identify("a", "1")
        links.cut([pair], Cut.RESET)
        with socket.create_connection(("127.0.0.1", port), DEADLINE_S) as dialler:
            dialler.sendall(probe)
            with listener.accept()[0] as target:
                target.settimeout(DEADLINE_S)
                assert target.recv(1024) == probe
                dialler.sendall(line + b" HTTP/1.1\r\nX-Server-From: 1\r\n\r\n")
                with pytest.raises(ConnectionResetError):
                    target.recv(1024)


def test_isolation_includes_unidentified_senders() -> None:
    assert set(isolation("a", ["b", "c"])) == {
        *[("a", "b"), ("a", "c"), ("b", "a"), ("c", "a")],
        ("", "a"),
    }
