"""Sends each request with each field absent, empty, repeated, mistyped or deeply nested.

Source: spec/v3/lessons.md, 40.
"""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.pb.wire import length_delimited, varint
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.gateway_client import ask
from tests.conformance.v3.player import Player
from tests.harness.blocking_client import BlockingClient
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

DEPTH = 1000
#: Streams that need not respond to a valid request, so the client cancels them after a moment.
SILENT = ("watch", "election/observe")
MOMENT_S = 0.01
UNANSWERED = (Code.DEADLINE_EXCEEDED, Code.UNAVAILABLE)


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), "--bcrypt-cost=4") as one:
        yield one.start()


def odd_messages(descriptor: Any, levels: int = 2) -> Iterator[bytes]:
    """Yield messages with one malformed field, nested up to `levels` deep."""
    yield b""
    for field in descriptor.fields:
        number, text = (varint(field.number << 3 | kind) for kind in (0, 2))
        yield from (
            number + b"\xff" * 9 + b"\x01",
            length_delimited(text, b"") * 2,
            length_delimited(text, b"\xff"),
        )
        if field.message_type and levels:
            yield from (
                length_delimited(text, one) for one in odd_messages(field.message_type, levels - 1)
            )


def odd_texts(descriptor: Any) -> Iterator[str]:
    """Yield JSON requests with one malformed field."""
    for field in descriptor.fields:
        for value in (None, "", -1, {}, [None], [{}]):
            yield json.dumps({field.name: value})
    yield '{"success":[{"request_txn":' * DEPTH + "{}" + "}]}" * DEPTH


@pytest.mark.parametrize("name", METHODS)
def test_a_malformed_request_gets_a_response_and_causes_no_traceback(
    name: str, member: Member
) -> None:
    target = METHODS[name]
    logged = len(member.log_text())
    with Player(member.client_url) as player, BlockingClient([member.client_url]) as client:

        def release_locks() -> None:
            if name in ("lock/lock", "election/campaign"):
                player.empty()

        client.open(target.path).cancel()  # a call without any message
        for message in odd_messages(target.request.DESCRIPTOR):
            release_locks()
            within_s = MOMENT_S if name in SILENT else DEADLINE_S
            status = client.call(target.path, message, timeout_s=within_s).status
            assert name in SILENT or status.code not in UNANSWERED, (message, status)
        for text in odd_texts(target.request.DESCRIPTOR) if name not in SILENT else ():
            release_locks()
            response = ask(member.client_url, {"path": f"/v3/{name}", "body": {"text": text}}, {})
            assert response[1] == "application/json", text
        assert player.empty()
    assert "Traceback" not in member.log_text()[logged:]
