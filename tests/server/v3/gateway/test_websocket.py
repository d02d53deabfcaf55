"""A large request by WebSocket claims memory like any other, and gives it back."""

import asyncio
import json
import os
import re
from base64 import b64encode
from contextlib import suppress
from pathlib import Path

import pytest
from websockets.asyncio.client import connect
from websockets.frames import Frame, Opcode

from tests.harness.deadlines import scaled
from tests.harness.metrics import metrics
from tests.harness.process import Kind, Member

pytestmark = [pytest.mark.slow, pytest.mark.interpreted]

DEADLINE_S = scaled(120)
MIB = 1024 * 1024
#: With this total, the shared part takes one Put at a time.
LITTLE_MEMORY = {"etcdpy.base.system.request_memory.TOTAL_BYTES_MAX": 16 * MIB}
PUT = json.dumps({"key": "YQ==", "value": b64encode(bytes(1_000_000)).decode()})
PIECES = [PUT[at : at + 128 * 1024] for at in range(0, len(PUT), 128 * 1024)]


def start(directory: Path, *flags: str, stall_s: int = 120) -> Member:
    member = Member(Kind.ETCDPY, directory, *flags)
    member.constants = {
        **LITTLE_MEMORY,
        "etcdpy.http.overload.memory_pool.STALL_S": stall_s,
    }
    return member.start()


def find_peak_bytes(member: Member) -> int:
    status = Path(f"/proc/{member.pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) * 1024


def open_socket(member: Member, path: str = "kv/put") -> connect:
    url = f"ws://127.0.0.1:{member.client_port}/v3/{path}"
    return connect(url, open_timeout=DEADLINE_S, ping_interval=None)


async def put(member: Member, messages: list) -> None:
    async with open_socket(member) as socket:
        for message in messages:
            await socket.send(message)
        assert "header" in json.loads(await socket.recv())


async def post(member: Member) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", member.client_port)
    head = f"POST /v3/kv/put HTTP/1.0\r\nContent-Length: {len(PUT)}\r\n\r\n"
    writer.write((head + PUT).encode())
    assert b" 200 OK" in await reader.read()
    writer.close()


def run_all(*calls) -> None:
    async def main() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await asyncio.gather(*calls)

    asyncio.run(main())


@pytest.mark.skipif(not os.path.exists("/proc/self/status"), reason="needs the peak size")
@pytest.mark.parametrize("messages", [[PUT], [PIECES], PIECES], ids=["frame", "frames", "messages"])
def test_many_large_puts_succeed_in_little_memory(tmp_path, messages):
    with start(tmp_path) as member:
        run_all(put(member, messages))
        before = find_peak_bytes(member)
        run_all(*(put(member, messages) for _ in range(60)))
        assert find_peak_bytes(member) - before < 130 * MIB


def test_websockets_and_posts_share_few_call_slots(tmp_path):
    with start(tmp_path, "--max-concurrent-streams=2") as member:
        run_all(*(call for _ in range(8) for call in (put(member, [PUT]), post(member))))


@pytest.mark.parametrize("sent_bytes", [100_000, None], ids=["a part", "all"])
def test_clients_that_disconnect_leave_nothing_claimed(tmp_path, sent_bytes):
    async def leave() -> None:
        socket = await open_socket(member)
        frame = Frame(Opcode.TEXT, PUT.encode()).serialize(mask=True)
        socket.transport.write(frame[:sent_bytes])
        socket.transport.close()
        with suppress(ConnectionError):
            await socket.wait_closed()

    with start(tmp_path, "--max-concurrent-streams=2") as member:
        run_all(*(leave() for _ in range(8)))
        run_all(put(member, [PUT]), post(member))


def test_a_stalled_upload_does_not_block_other_requests(tmp_path):
    async def main() -> None:
        stalled = [await open_socket(member) for _ in range(2)]
        for one in stalled:
            one.transport.write(Frame(Opcode.TEXT, PUT.encode()).serialize(mask=True)[:-1])
        await put(member, ['{"key": "YQ=="}'])
        await put(member, [PUT])  # it has to wait until a stalled one is disconnected
        for one in stalled:
            one.transport.abort()

    with start(tmp_path, stall_s=3) as member:
        run_all(main())
        found = metrics(f"http://127.0.0.1:{member.client_port}")
        assert found["etcdpy_stalled_resets_total", "request"] in (1, 2)
