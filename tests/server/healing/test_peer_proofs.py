"""What the join token keeps from other processes, and which store a removal applies to."""

import asyncio
from collections.abc import Iterator

import pytest

from etcdpy.base.errors import PeerError
from etcdpy.base.levels import LATEST
from etcdpy.base.versions import PEER_VERSION
from etcdpy.cluster.peers import protocol
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.cluster.peers.snapshot_pull import INDEX_MIN, PULL_PATH
from etcdpy.server.healing.join_client import Credentials, fetch_response
from etcdpy.server.healing.join_protocol import PROOF, JoinRequest, JoinResponse, Verdict, prove
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import (
    KEYS,
    HealingCluster,
    check_replaced,
    keys_of,
    restore,
    save_snapshot,
    wipe,
    write_keys,
)
from tests.harness.process import wait_until
from tests.server.healing.strangers import listening, secrets_of, send

TOKEN = b"0123456789abcdef" * 4


@pytest.fixture
def cluster(tmp_path) -> Iterator[HealingCluster]:
    (tmp_path / "token").write_bytes(TOKEN)
    with HealingCluster(tmp_path, 3, f"--join-token-file={tmp_path / 'token'}", size=3) as made:
        yield made.start()


def ask(url: str, request: JoinRequest | None) -> JoinResponse:
    async def fetch() -> JoinResponse:
        async with PeerClient(None) as client:
            return await fetch_response(client, url, Credentials(TOKEN, False), request)

    return asyncio.run(fetch())


@pytest.mark.slow
def test_a_process_without_the_token_gets_neither_data_nor_a_store_id(cluster):
    a, b, c = cluster.members
    assert [keys_of(member) for member in cluster.members] == [KEYS] * 3
    hidden = secrets_of(cluster)
    cluster_id = int(a.request("GET", "/v2/members").headers["x-etcd-cluster-id"], 16)
    for sender in (int(b.id, 16), 7):
        identity = protocol.Identity(
            cluster_id, sender, PEER_VERSION, (b.peer_url,), store_id=bytes(16)
        )
        headers = protocol.handshake_headers(identity, int(a.id, 16)) | {INDEX_MIN: "1"}
        for method, path in (
            ("GET", PULL_PATH),
            ("GET", f"{protocol.STREAM_PATH}/{sender:x}"),
            ("POST", protocol.SNAPSHOT_PATH),
            ("POST", protocol.CLAIM_PATH),
        ):
            status, text = send(a, method, path, headers)
            assert not any(secret in text for secret in hidden)
            assert (status, "neither the join token" in text) == (404, True)

    c.kill()
    with listening(c.peer_port) as (_, received):
        wait_until(lambda: any(protocol.STREAM_PATH in one for one in received), DEADLINE_S, "dial")
    assert not any(secret in one for secret in hidden for one in received)
    wipe(c)
    c.launch()
    check_replaced(cluster, c)


@pytest.mark.slow
def test_members_that_have_met_need_no_common_token(cluster, tmp_path):
    a, b, c = cluster.members
    assert [keys_of(member) for member in cluster.members] == [KEYS] * 3
    (tmp_path / "token").write_bytes(TOKEN[::-1])
    b.options = tuple(one for one in b.options if not one.startswith("--join-token-file"))
    for member in (a, b):
        member.stop()
        cluster.restart([member])
    for stopped, writer in ((c, a), (a, b)):
        stopped.stop()
        write_keys(writer)
        cluster.restart([stopped])
    assert [keys_of(member) for member in cluster.members] == [KEYS] * 3


def test_a_recorded_join_response_confirms_nobody():
    body = JoinResponse(Verdict.WAIT).encode()
    recorded = []

    def respond(sent: bytes):
        recorded.append({PROOF: prove(TOKEN, body, sent)})
        return 200, recorded[0], body

    with listening(0, respond) as (url, _):
        ask(url, None)
        with pytest.raises(PeerError):
            ask(url, None)


def test_a_joiner_shows_its_store_id_only_to_a_holder_of_the_token():
    request = JoinRequest(bytes(range(16)), "m", ("http://127.0.0.1:1",), (), LATEST)
    with listening(0, lambda _: (400, {}, b"")) as (url, received), pytest.raises(PeerError):
        ask(url, request)
    assert received
    assert not any(request.store_id[8:].hex() in one for one in received)


@pytest.mark.slow
def test_members_that_were_replaced_can_be_restored_one_by_one(tmp_path):
    (tmp_path / "token").write_bytes(TOKEN)
    with HealingCluster(tmp_path, 3, f"--join-token-file={tmp_path / 'token'}") as cluster:
        a, b, c = cluster.start().members
        for member in (a, b):
            wipe(member)
            member.launch()
            check_replaced(cluster, member)
        snapshot = save_snapshot(c, tmp_path / "keys.db")
        for member in (a, b):
            restore(member, snapshot)
            member.launch()
            member.wait_for_log("store ID mismatch")
        assert [keys_of(a), keys_of(b)] == [KEYS] * 2
        restore(c, snapshot)
        cluster.restart([c])
        assert keys_of(c) == KEYS
