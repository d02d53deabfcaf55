"""What a peer answers is read whole, however the network cuts it, and no longer than may be."""

import asyncio

from etcdpy.cluster.peers.client import PeerClient

DEADLINE_S = 30.0
PIECES = (b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n01234", b"56789")


async def find(bytes_max: int) -> bytes | None:
    """Return what is found of a server that pauses amid its body."""
    answered = asyncio.Event()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        for piece in PIECES:
            writer.write(piece)
            await asyncio.sleep(0.02)
        writer.close()
        answered.set()

    async with (
        await asyncio.start_server(answer, "127.0.0.1") as server,
        PeerClient(None) as client,
    ):
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        found = await client.find(url, DEADLINE_S, bytes_max)
        await answered.wait()
    return found


def test_an_answer_that_comes_in_pieces_is_read_whole() -> None:
    assert asyncio.run(find(10)) == b"0123456789"


def test_an_answer_that_is_too_long_is_none() -> None:
    assert asyncio.run(find(9)) is None
