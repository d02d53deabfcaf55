"""Each request between peers that needs a proof fails without one, on real sockets."""

import asyncio
from dataclasses import replace

import pytest

from etcdpy.cluster.peers.client import PeerClient
from etcdpy.cluster.peers.proofs import PROOFS, Proofs
from etcdpy.cluster.peers.protocol import (
    CLAIM_PATH,
    CLUSTER_ID,
    STORE_ID,
    STREAM_PATH,
    PeerConnectionError,
    handshake_headers,
)
from tests.cluster.peers.raw_peer import lone_member, send_request
from tests.harness.deadlines import DEADLINE_S
from tests.http.peering import handshake, run

PATH = f"{STREAM_PATH}/2"


@pytest.mark.parametrize("kind", ["stream", "snapshot", "claim"])
def test_a_member_believes_no_server_that_accepts_it_without_a_proof(kind):
    async def rows():
        yield b"secret"

    async def accept(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    async def test():
        server = await asyncio.start_server(accept, "127.0.0.1", 0)
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with server, lone_member(dial_timeout_s=DEADLINE_S) as node:
            dialer = node.transport.dialer
            dialer.proofs = Proofs(node.transport.identity.store_id, b"token")
            send = {
                "stream": lambda: dialer.open_stream(2, url, node.find_peer(2)),
                "snapshot": lambda: dialer.post_snapshot(2, url, rows()),
                "claim": lambda: dialer.post_claim(url, DEADLINE_S),
            }[kind]
            with pytest.raises(PeerConnectionError, match="the server has proven neither"):
                await send()

    run(test)


@pytest.mark.parametrize(
    "headers",
    [handshake(2, 1), handshake(2, 3), handshake(2, 1) | {CLUSTER_ID: "ff"}],
    ids=["for it", "for another member", "for another cluster"],
)
def test_a_dial_that_could_stop_a_founder_needs_the_token(headers):
    async def test():
        async with lone_member() as node:
            transport = node.transport
            dials = []
            transport.proofs = Proofs(transport.identity.store_id, b"token")
            transport.needs_proof = lambda: True
            transport.on_dial = dials.append
            response = await send_request(node, f"GET {PATH}", headers)
            assert response.status == 404
            assert "neither the join token" in response.message
            assert PROOFS.lower() not in response.headers
            await send_request(node, f"POST {CLAIM_PATH}", headers)
            assert [dial.is_proven for dial in dials] == [False]

    run(test)


def test_an_acceptance_does_not_repeat_the_secret_half_of_a_proven_store_id():
    async def test():
        async with lone_member() as node, PeerClient(None) as client:
            transport = node.transport
            store_id = bytes(range(16))
            transport.identity = replace(transport.identity, store_id=store_id)
            transport.bindings.store_id, transport.proofs = store_id, Proofs(store_id)
            own = replace(transport.identity, member_id=2, store_id=bytes(16))
            headers = handshake_headers(own, 1, store_id)
            asked = Proofs(own.store_id).request(
                client, "GET", node.url, PATH, headers, is_due=True
            )
            async with await asked as response:
                assert response.headers[STORE_ID] == store_id[:8].hex()

    run(test)
