"""Random frames do no harm, and random calls get responses. A failure names its seed."""

import random
from collections.abc import Callable

import pytest

from etcdpy.http.http2 import frames
from etcdpy.http.http2.hpack import literal
from tests.http.grpc.client import Client
from tests.http.grpc.services import CHAT, ECHO, LARGE, LATE

PATHS = (ECHO, LATE, CHAT, LARGE)


def check_counts(client: Client) -> None:
    """Assert that finished calls have left no state behind."""
    sender = client.server._sender
    assert (sender.calls, sender.ready) == ({}, {})
    assert (sender.buffered_bytes, sender.unread_bytes, sender.admission.active_bytes) == (0, 0, 0)


def random_frame(rng: random.Random) -> bytes:
    kind = rng.choice([0, 0, 0, 1, 1, 1, 2, 3, 4, 5, 6, 7, 8, 8, 9, 200])
    flags = rng.choice([0, 1, 4, 5, 5, 4, 0x2D, 0xD, rng.randrange(256)])
    stream = rng.choice([0, 1, 3, 5, 7, 9, 11, 2, 2**31 + 1]).to_bytes(4, "big")
    payload = rng.randbytes(rng.choice([0, 4, 5, 6, 8, 12]))
    if kind == frames.HEADERS and rng.random() < 0.9:
        payload = literal(b":method", b"POST") + literal(b"content-type", b"application/grpc")
        payload += literal(b":path", rng.choice(PATHS).encode())
    if kind == frames.DATA and rng.random() < 0.7:
        payload = bytes(4) + b"\3" + b"123"[: rng.randrange(4)]
    return frames.frame(kind, flags, stream, payload)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_random_frames(seed: int, caplog: pytest.LogCaptureFixture) -> None:
    rng = random.Random(seed)
    for _ in range(250):
        client = Client()
        for _ in range(30):
            data = b"".join(random_frame(rng) for _ in range(rng.randrange(4)))
            client.server.data_received(data)
            client.loop.turn()
            client.wire.read()
        client.server.connection_lost(None)
        client.loop.turn()
        check_counts(client)
    assert [record for record in caplog.records if "failed" in record.getMessage()] == []


class Session:
    """Random steps of a client that follows the protocol."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.client = Client(step_bytes=rng.choice([0, 0, 11, 1000]))
        self.client.is_reading = rng.random() < 0.7
        self.open: dict[int, tuple[str, list[bytes]]] = {}
        self.completed: dict[int, tuple[str, list[bytes]]] = {}

    def begin(self) -> None:
        path = self.rng.choice(PATHS)
        fields = [("x", "y" * self.rng.randrange(50))] if self.rng.random() < 0.5 else []
        self.open[self.client.begin(path, *fields)] = (path, [])

    def send(self) -> None:
        if not self.open:
            return
        stream = self.rng.choice(list(self.open))
        path, sent = self.open[stream]
        is_last = path != CHAT or self.rng.random() < 0.3
        message = b"%d" % self.rng.choice([0, 1, 10, 100_000, 300_000])
        if path != LARGE:
            message = bytes(min(int(message), 20_000))
        if self.client.h2.local_flow_control_window(stream) < len(message) + 5:
            return
        self.client.send(stream, message, is_last=is_last)
        sent.append(message)
        if is_last:
            self.completed[stream] = self.open.pop(stream)

    def reset(self) -> None:
        if self.open:
            stream = self.rng.choice(list(self.open))
            del self.open[stream]
            self.client.h2.reset_stream(stream, frames.CANCEL)

    def answer(self) -> None:
        late = self.client.services.late.calls
        if late:
            late.pop(self.rng.randrange(len(late))).reply(b"z" * self.rng.choice([0, 9000]))

    def change(self) -> None:
        size = self.rng.choice([0, 2000, 65535, 200_000])
        self.client.h2.update_settings({4: size, 1: self.rng.choice([0, 100, 4096])})

    def finish(self) -> None:
        """Read all outstanding responses and compare them with the expected ones."""
        client = self.client
        client.h2.update_settings({4: 2**24})
        client.h2.increment_flow_control_window(2**26)
        for stream in list(self.open):
            self.completed[stream] = self.open.pop(stream)
            client.h2.end_stream(stream)
        client.turn()
        while client.services.late.calls:
            self.answer()
        client.turn()
        for stream, (path, sent) in self.completed.items():
            code = client.status(stream)[0]
            assert code == (0 if sent or path == CHAT else 2)
            if path == LARGE and sent:
                assert len(client.messages(stream)[0]) == int(sent[0])
            elif path in (ECHO, CHAT):
                assert client.messages(stream) == sent
        check_counts(client)


@pytest.mark.parametrize("seed", range(40))
def test_random_calls(seed: int) -> None:
    rng = random.Random(seed)
    session = Session(rng)
    steps: list[Callable[[], None]] = [session.begin, session.begin, session.send, session.send]
    steps += [session.reset, session.answer, session.change, session.client.turn]
    for _ in range(rng.choice([10, 60])):
        rng.choice(steps)()
    session.finish()
