"""Real HTTP/2 connections put, cancel and disconnect at random. `Pool` has its own model."""

import random

import pytest

from etcdpy.http.overload.large_requests import SMALL_BYTES_MAX
from tests.http.grpc.uploaders import MEMORY_BYTES, SIZE, TOO_MANY, Server

SIZES = [100, SMALL_BYTES_MAX - 5, SMALL_BYTES_MAX - 4, SIZE, SIZE, 4 * SIZE]


@pytest.mark.parametrize("throttle_bytes", [2 * SIZE, 100 * MEMORY_BYTES])
@pytest.mark.parametrize("seed", range(3))
def test_memory_stays_bounded_and_every_request_ends(seed, throttle_bytes, monkeypatch):
    monkeypatch.setattr("etcdpy.http.grpc.admission.CONNECTION_BYTES_MAX", throttle_bytes)
    source = random.Random(seed)
    server = Server()
    memory = server.memory
    for _ in range(8):
        server.connect(source.choice("ab"))

    def put():
        client = source.choice(server.clients)
        for _ in range(source.choice((1, 1, 8))):
            server.put(client, size=source.choice(SIZES))

    def send():
        for key in source.sample(list(server.left), len(server.left) // 2):
            server._send_frame(*key, source.random() < 0.5)

    def respond():
        for call in server.list_served()[:4]:
            call.reply(b"")

    def cancel():
        for client, stream in list(server.left)[:1]:
            client.turn()
            if stream not in client.ended:
                client.h2.reset_stream(stream)
            del server.left[client, stream]

    def disconnect():
        lost = server.clients.pop(source.randrange(len(server.clients)))
        server.left = {key: data for key, data in server.left.items() if key[0] is not lost}
        lost.server.connection_lost(None)
        server.connect(source.choice("ab"))

    steps = {put: 3, send: 10, respond: 4, cancel: 1, disconnect: 0.3, server._turn: 3}
    for step in source.choices([*steps], [*steps.values()], k=300):
        step()
        assert memory.receiving.used_bytes <= memory.receiving.bytes_max
        assert memory.serving.used_bytes <= memory.serving.bytes_max
        assert 0 <= memory.early_bytes <= memory.early_bytes_max
    server.send()
    assert set(server.finish()) <= {("0", ""), TOO_MANY}
