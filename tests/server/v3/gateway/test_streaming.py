"""Calls with several answers, and where values end in a text that comes in parts."""

import asyncio
import json
import random
from typing import Any

import pytest

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.client_connection import Status
from etcdpy.http.grpc.local import InProcessServer
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.server import GrpcLimits
from etcdpy.server.v3.gateway.paths import METHODS
from etcdpy.server.v3.gateway.streaming import Splitter, relay

WORDS = ["", "a", "}", "{", '"', "\\", '\\"}', "[{", "ä"]


def value(source: random.Random, depth: int = 3) -> Any:
    if depth and source.random() < 0.6:
        return {source.choice(WORDS): value(source, depth - 1) for _ in range(source.randrange(3))}
    if depth and source.random() < 0.5:
        return [value(source, depth - 1) for _ in range(source.randrange(3))]
    return source.choice([*WORDS, 1, None, True])


@pytest.mark.parametrize("seeds", [range(100)])
def test_each_value_is_passed_on_as_soon_as_it_is_whole(seeds: range) -> None:
    for seed in seeds:
        source, splitter = random.Random(seed), Splitter()
        for _ in range(5):
            text = json.dumps({"v": value(source)}).encode()
            cuts = sorted(source.randrange(len(text)) for _ in range(4))
            parts = [text[a:b] for a, b in zip([0, *cuts], [*cuts, len(text)], strict=True)]
            assert [splitter.feed(part) for part in parts[:-1]] == [b""] * 4
            assert splitter.feed(parts[-1] + b"\n{").strip() == text
            splitter.feed(b"}")
        assert not splitter.rest().strip()


class Mute:
    """A client whose body is empty."""

    def __init__(self) -> None:
        self.heard: list[bytes | Status] = []
        self.send = self.send_part = self.reject = self.end = self.heard.append

    async def receive(self) -> None:
        return None

    async def ready(self) -> None:
        pass


def heard_of(name: str, answer: bytes) -> list[bytes | Status]:
    """Return what such a client hears of a method that gives one answer to a message."""
    target, client = METHODS[name], Mute()

    class ResponseJob(Method):
        is_stream = name == "lease/keepalive"

        def on_message(self, call: Call, message: bytes) -> None:
            call.reply(answer)

    async def run() -> None:
        port = InProcessServer(
            {target.path.encode(): ResponseJob()}, GrpcLimits(), asyncio.get_running_loop()
        )
        await relay(client, port.connect().open_raw(target.path), target, asyncio.Lock())

    asyncio.run(run())
    return client.heard


def test_no_body_is_the_empty_message_where_a_method_takes_one() -> None:
    assert heard_of("maintenance/snapshot", b"") == [b'{"result":{}}\n', Status(0)]
    assert heard_of("lease/keepalive", b"") == [Status(0)]


def test_a_failure_while_reading_the_request_ends_the_call() -> None:
    class Failing(Mute):
        async def receive(self) -> None:
            raise LookupError

    async def run() -> None:
        target = METHODS["watch"]
        methods = {target.path.encode(): Method()}
        port = InProcessServer(methods, GrpcLimits(), asyncio.get_running_loop())
        await relay(Failing(), port.connect().open_raw(target.path), target, asyncio.Lock())

    with pytest.raises(LookupError):
        asyncio.run(run())
