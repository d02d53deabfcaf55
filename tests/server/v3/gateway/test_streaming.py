"""Streaming calls, and splitting JSON values out of a body that arrives in parts."""

import asyncio
import json
import random
from typing import Any

import pytest

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.client_call import Status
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
def test_each_value_is_passed_on_as_soon_as_it_is_complete(seeds: range) -> None:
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


class EmptyClient:
    """A client whose body is empty."""

    is_short_and_complete = False

    def __init__(self) -> None:
        self.received: list[bytes | Status] = []
        self.send = self.send_part = self.reject = self.end = self.received.append

    async def receive(self) -> None:
        return None

    async def ready(self) -> None:
        pass


def received_by(name: str, response: bytes) -> list[bytes | Status]:
    """Return what a client with an empty body receives from a method that responds once."""
    target = METHODS[name]
    client = EmptyClient()

    class ResponseJob(Method):
        is_stream = name == "lease/keepalive"

        def on_message(self, call: Call, message: bytes) -> None:
            call.reply(response)

    async def run() -> None:
        port = InProcessServer(
            {target.path.encode(): ResponseJob()}, GrpcLimits(), asyncio.get_running_loop()
        )
        await relay(client, port.connect().open_raw(target.path), target, asyncio.Lock())

    asyncio.run(run())
    return client.received


def test_an_empty_body_is_the_empty_message_for_a_unary_method() -> None:
    assert received_by("maintenance/snapshot", b"") == [b'{"result":{}}\n', Status(0)]
    assert received_by("lease/keepalive", b"") == [Status(0)]


def test_a_failure_while_reading_the_request_ends_the_call() -> None:
    class Failing(EmptyClient):
        async def receive(self) -> None:
            raise LookupError

    async def run() -> None:
        target = METHODS["watch"]
        methods = {target.path.encode(): Method()}
        port = InProcessServer(methods, GrpcLimits(), asyncio.get_running_loop())
        await relay(Failing(), port.connect().open_raw(target.path), target, asyncio.Lock())

    with pytest.raises(LookupError):
        asyncio.run(run())
