"""Given random bytes, the server responds or closes the connection, and logs no error."""

import random
from collections.abc import Iterator

import pytest

from etcdpy.http.overload.limit_tracking import Limits
from tests.harness.raw_http import exchange, put, request
from tests.http.mutations import PIECES, mutate
from tests.http.server import ServerThread

ROUNDS = 300
STARTS = (
    request(target=b"/v2/keys/a?wait=true&stream=true", is_last=False),
    request(is_last=False),
    put(b"/v2/keys/fuzz", b"value=1&ttl=100", is_last=False),
    put(b"/v2/keys/fuzz", b"value=1", b"Expect: 100-continue\r\n", is_last=False),
    b"",
)


@pytest.fixture(scope="module")
def shared() -> Iterator[ServerThread]:
    with ServerThread(limits=Limits(head_timeout_s=0.5, body_timeout_s=0.5)) as one:
        yield one


@pytest.fixture
def server(shared: ServerThread, caplog: pytest.LogCaptureFixture) -> Iterator[ServerThread]:
    yield shared
    assert exchange(shared.port, request()).status == 200
    assert shared.errors == []
    assert [record for record in caplog.get_records("call") if record.exc_info] == []


@pytest.mark.parametrize("seed", range(4))
def test_mutated_requests(server: ServerThread, seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(ROUNDS // 4):
        data = b"".join(mutate(rng.choice(STARTS), rng) for _ in range(2))
        reply = exchange(server.port, data, half_close=True)
        assert reply.data == b"" or reply.data.startswith(b"HTTP/1."), data


@pytest.mark.parametrize("seed", range(4))
def test_request_fragments_in_any_order(server: ServerThread, seed: int) -> None:
    rng = random.Random(1000 + seed)
    for _ in range(ROUNDS // 4):
        data = b"".join(rng.choices(PIECES, k=rng.randrange(1, 15)))
        reply = exchange(server.port, data, half_close=True)
        assert reply.data == b"" or reply.data.startswith(b"HTTP/1."), data
