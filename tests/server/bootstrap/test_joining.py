"""How a member without data queries its peers, and which responses it trusts.

Source: spec/v2/cluster.md section 2.
"""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.server.bootstrap import joining
from etcdpy.server.bootstrap.joining import (
    RunningCluster,
    check_compatible,
    describe_cluster,
    fetch_cluster_to_join,
    get_local_id,
)
from etcdpy.server.start.flags import fetch_started_ids
from etcdpy.tree.stored_membership import Member
from tests.harness.deadlines import DEADLINE_S
from tests.harness.fake_peer import CLUSTER_ID, FakePeer, row

#: A port that no listener is ever assigned.
DEAD_URL = "http://127.0.0.1:1"
NOTHING_FOUND = (
    "cannot fetch cluster info from peer urls:"
    " could not retrieve cluster information from the given URLs"
)


def run(test: Callable[[], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await test()

    asyncio.run(bounded())


def error_of(request: Awaitable[object]) -> str:
    async def ask() -> str:
        with pytest.raises(ConfigError) as rejected:
            await request
        return str(rejected.value)

    return asyncio.run(ask())


def test_the_first_usable_response_is_used(caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with FakePeer([row(2, "http://b:1"), row(1, "http://a:1", name="a")]) as peer:
            found = await describe_cluster([DEAD_URL, peer.url, DEAD_URL])
        assert found == RunningCluster(
            CLUSTER_ID, (Member(1, ("http://a:1",), "a"), Member(2, ("http://b:1",)))
        )

    run(test)
    (line,) = caplog.messages
    assert line.startswith(f"could not get cluster response from {DEAD_URL}: dial tcp")


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"<html>",
        b"{}",
        b"null",
        b"[1]",
        b'[{"peerURLs":["http://a:1"]}]',
        b'[{"id":"1","peerURLs":["http://a:1"]}]',
        b'[{"id":true,"peerURLs":["http://a:1"]}]',
        b'[{"id":0,"peerURLs":["http://a:1"]}]',
        b'[{"id":18446744073709551616,"peerURLs":["http://a:1"]}]',
        b'[{"id":1,"peerURLs":[]}]',
        b'[{"id":1,"peerURLs":"http://a:1"}]',
        b'[{"id":1,"peerURLs":["foo"]}]',
        b'[{"id":1,"peerURLs":[1]}]',
        b'[{"id":1,"peerURLs":["http://a:1"],"name":1}]',
        b'[{"id":1,"peerURLs":["http://a:1"]},{"id":1,"peerURLs":["http://b:1"]}]',
        b"[" * 100_000,
        b"[" + b'{"id":1,"peerURLs":["http://a:1"]},' * 100_000,
        b"\xff",
    ],
    ids=lambda body: repr(body[:40]),
)
def test_a_response_that_is_not_a_member_list_is_rejected(body: bytes) -> None:
    async def test() -> None:
        async with FakePeer(body=body) as peer:
            with pytest.raises(ConfigError) as rejected:
                await fetch_cluster_to_join([peer.url])
        assert str(rejected.value) == NOTHING_FOUND

    run(test)


def test_a_member_list_with_an_invalid_cluster_id_is_rejected() -> None:
    async def test() -> None:
        async with FakePeer([row(1, "http://a:1")], cluster_id="none") as peer:
            with pytest.raises(ConfigError, match="could not retrieve cluster information"):
                await fetch_cluster_to_join([peer.url])

    run(test)


def test_an_unexpected_status_is_rejected() -> None:
    async def test() -> None:
        async with FakePeer([row(1, "http://a:1")], status=503) as peer:
            with pytest.raises(ConfigError, match="could not retrieve cluster information"):
                await fetch_cluster_to_join([peer.url])

    run(test)


def test_a_silent_peer_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(joining, "JOIN_TIMEOUT_S", 0.05)

    async def test() -> None:
        async with FakePeer(is_silent=True) as silent:
            with pytest.raises(ConfigError, match="could not retrieve cluster information"):
                await fetch_cluster_to_join([silent.url])

    run(test)


def test_a_stale_list_loses_to_one_that_more_peers_have_or_that_has_more_started_members(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(joining, "BOOTSTRAP_TIMEOUT_S", DEADLINE_S)  # every list arrives in time
    stale = [row(1, "http://a:1", name="a"), row(2, "http://b:1", name="b")]
    restored = [row(1, "http://a:1"), row(2, "http://b:1")]
    current = [row(1, "http://a:1", name="a"), row(3, "http://b:1")]

    async def test() -> None:
        async with FakePeer(current) as one, FakePeer(current) as other:
            for rows, urls in ((stale, [one.url, other.url]), (restored, [one.url])):
                async with FakePeer(rows) as first:
                    found = await fetch_cluster_to_join([first.url, DEAD_URL, *urls])
                assert [member.id for member in found.members] == [1, 3]

    run(test)


def test_a_silent_peer_is_not_awaited_once_a_majority_agrees(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(joining, "BOOTSTRAP_TIMEOUT_S", 2 * DEADLINE_S)
    monkeypatch.setattr(joining, "JOIN_TIMEOUT_S", 2 * DEADLINE_S)
    rows = [row(1, "http://a:1", name="a")]

    async def test() -> None:
        async with FakePeer(rows) as one, FakePeer(rows) as two, FakePeer(is_silent=True) as silent:
            found = await fetch_cluster_to_join([silent.url, one.url, two.url])
        assert [member.id for member in found.members] == [1]

    run(test)


def test_a_peer_that_knows_no_members_yet_is_skipped() -> None:
    async def test() -> None:
        async with FakePeer() as empty, FakePeer([row(1, "http://a:1")]) as peer:
            assert (await fetch_cluster_to_join([empty.url, peer.url])).members
            with pytest.raises(ConfigError) as rejected:
                await fetch_cluster_to_join([empty.url])
        assert str(rejected.value) == (
            "cannot fetch cluster info from peer urls:"
            " failed to get raft cluster member(s) from the given URLs"
        )

    run(test)


def test_a_cluster_of_the_real_etcd_is_not_joined() -> None:
    async def test() -> None:
        async with FakePeer([row(1, "http://a:1")], is_etcdpy=False) as peer:
            with pytest.raises(ConfigError) as rejected:
                await fetch_cluster_to_join([peer.url])
        assert str(rejected.value) == (
            f"cannot fetch cluster info from peer urls: {peer.url} belongs to a cluster that"
            " runs etcd, which etcdpy cannot join"
        )

    run(test)


async def started_ids(*urls: str) -> set[int]:
    async with PeerClient(None) as client:
        return await fetch_started_ids(client, urls)


@pytest.mark.parametrize(("is_etcdpy", "started"), [(True, {2, 3}), (False, {2})])
def test_a_member_has_run_once_it_has_published_itself(is_etcdpy: bool, started: set[int]) -> None:
    async def test() -> None:
        published = row(2, "http://b:1", name="b", client_url="http://b:2")
        rows = [row(1, "http://a:1"), published, row(3, "http://c:1", name="c")]
        async with FakePeer(rows, is_etcdpy=is_etcdpy) as peer:
            assert await started_ids(DEAD_URL, peer.url) == started
            assert not await started_ids(DEAD_URL)

    run(test)


def test_silent_initial_members_delay_each_other_by_one_timeout(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(joining, "BOOTSTRAP_TIMEOUT_S", 0.2)

    async def test() -> None:
        async with FakePeer(is_silent=True) as one, FakePeer(is_silent=True) as other:
            assert not await started_ids(one.url, other.url)
            assert one.asked == other.asked == ["/members"]

    run(test)


# Against `--initial-cluster`

RUNNING = RunningCluster(
    0xC3C3E1FE6B491ED9,
    (
        Member(0xA1, ("http://127.0.0.1:22490",), "m1", ("http://127.0.0.1:22379",)),
        Member(0xB2, ("http://127.0.0.1:22500",)),
    ),
)


def listed(**urls: str) -> list[Member]:
    return [Member(at, (url,), name) for at, (name, url) in enumerate(urls.items(), 1)]


def test_the_id_is_found_by_peer_urls_regardless_of_names() -> None:
    others = listed(x="http://127.0.0.1:22490", b="http://127.0.0.1:22500")
    assert asyncio.run(get_local_id(RUNNING, "b", others)) == 0xB2


def test_a_different_member_count_is_rejected() -> None:
    assert error_of(get_local_id(RUNNING, "b", listed(b="http://127.0.0.1:22500"))) == (
        "error validating peerURLs {ClusterID:c3c3e1fe6b491ed9 Members:["
        "&{ID:a1 RaftAttributes:{PeerURLs:[http://127.0.0.1:22490] IsLearner:false}"
        " Attributes:{Name:m1 ClientURLs:[http://127.0.0.1:22379]}}"
        " &{ID:b2 RaftAttributes:{PeerURLs:[http://127.0.0.1:22500] IsLearner:false}"
        " Attributes:{Name: ClientURLs:[]}}"
        "] RemovedMemberIDs:[]}: member count is unequal"
    )


def test_a_member_that_is_not_listed_is_rejected() -> None:
    wrong = listed(x="http://127.0.0.1:22490", b="http://127.0.0.1:1")
    assert error_of(get_local_id(RUNNING, "b", wrong)).endswith(
        "}: PeerURLs: no match found for existing member (b2, [http://127.0.0.1:22500]),"
        ' last resolver error (resolved urls: "http://127.0.0.1:22500" != "http://127.0.0.1:1")'
    )


def check(versions: list[str]) -> None:
    """Run the version check as member 9, against peers that report these versions."""

    async def test() -> None:
        peers = [FakePeer(cluster_version=version) for version in versions]
        for peer in peers:
            await peer.__aenter__()
        try:
            members = [Member(at, (peer.url,)) for at, peer in enumerate(peers, 1)]
            members += [Member(8, (DEAD_URL,)), Member(9, (DEAD_URL,))]
            await check_compatible(RunningCluster(1, tuple(members)), 9)
        finally:
            for peer in peers:
                await peer.__aexit__(None, None, None)

    run(test)


@pytest.mark.parametrize(
    "versions", [["3.4.0"], ["3.0.0"], ["3.4.0", "not_decided"], ["3.4.0", "3.5.0"]]
)
def test_a_cluster_of_a_supported_version_is_joined(versions: list[str]) -> None:
    check(versions)


@pytest.mark.parametrize(
    ("versions", "message"),
    [
        ([], "cannot get the version of member 8"),
        (["not_decided"], "cannot understand the cluster version of member 1 (not_decided)"),
        (
            ["2.3.0", "3.4.0"],
            "the running cluster version(2.3.0) is lower than the minimal cluster version(3.0.0)"
            " supported",
        ),
        (
            ["3.4.0", "3.6.0"],
            "the running cluster version(3.6.0) is higher than the maximum cluster version(3.5.0)"
            " supported",
        ),
    ],
)
def test_a_cluster_of_another_version_is_not_joined(
    versions: list[str], message: str, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(ConfigError, match=r"^incompatible with current running cluster$"):
        check(versions)
    assert any(line.startswith(message) for line in caplog.messages)
