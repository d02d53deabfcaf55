"""etcdpy and etcd send the same bytes in response to every case in `connections`."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conformance import connections, corrections, differences
from tests.conformance.side_by_side import Pair, running_pair
from tests.harness.batching import parametrize_batched
from tests.harness.raw_http import put
from tests.harness.reference import Trait, is_at_least, lacks

pytestmark = pytest.mark.live

LEFT_OUT = ("empty name", "empty size", "vertical tab") if lacks(Trait.NEW_GO) else ()
if not is_at_least("3.5.30"):  # older builds accept a bare line feed after a chunk size
    LEFT_OUT += ("line feeds after sizes", "line feed after data")
else:  # its Go version quotes the line in the error text
    LEFT_OUT += ("folded trailer",)
SAME = [case for case in connections.ALL if case not in differences.REJECTED_BODIES]
_RESPONSE = re.compile(r"(?=HTTP/1\.[01] \d{3} )")


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with running_pair(tmp_path_factory.mktemp("connections")) as both:
        both.ask(put(connections.KEY, b"value=0"))
        yield both


def ask(
    pair: Pair, data: bytes, *, half_close: bool, is_peer: bool = False
) -> tuple[list[str], list[str]]:
    """Return both servers' responses, each with its header lines sorted."""
    ours, theirs = (
        ["\r\n".join(sorted(part.split("\r\n"))) for part in _RESPONSE.split(text)]
        for text in pair.ask(data, half_close=half_close, is_peer=is_peer)
    )
    return ours, theirs


@parametrize_batched("case", [case for case in SAME if not case.endswith(LEFT_OUT)])
def test_raw_connections_get_the_same_responses_as_from_etcd(pair: Pair, case: str) -> None:
    ours, theirs = ask(pair, connections.ALL[case], half_close=False)
    assert ours == theirs


def test_a_body_that_etcd_ignores_fails_the_write_and_nothing_else(tmp_path: Path) -> None:
    with running_pair(tmp_path) as pair:  # its two stores drift apart
        for case, cause in differences.REJECTED_BODIES.items():
            pair.ask(put(connections.KEY, b"value=0"))
            before = pair.etcdpy.request("GET", connections.KEY.decode())
            (_, ours, *our_rest), (_, theirs, *their_rest) = ask(
                pair, connections.ALL[case], half_close=False
            )
            error = corrections.encode(corrections.invalid_form(cause)).decode()
            assert {"HTTP/1.1 400 Bad Request", error} <= {*ours.split("\r\n")}, case
            assert (error not in theirs, our_rest) == (True, their_rest), case
            after = pair.etcdpy.request("GET", connections.KEY.decode())
            assert (after.index, after.body) == (before.index, before.body), case


@pytest.mark.parametrize("case", connections.TRUNCATED)
def test_truncated_requests_get_the_same_responses_as_from_etcd(pair: Pair, case: str) -> None:
    ours, theirs = ask(pair, connections.TRUNCATED[case], half_close=True)
    assert ours == theirs


@pytest.mark.parametrize("case", connections.LINES)
def test_the_peer_port_accepts_and_rejects_the_same_requests_as_etcd(pair: Pair, case: str) -> None:
    ours, theirs = ask(pair, connections.LINES[case], half_close=True, is_peer=True)
    assert ours == theirs


@pytest.mark.parametrize("size", [200_000, 1_000_000, 1_200_000])
@pytest.mark.parametrize("is_second", [False, True])
def test_long_request_heads_get_the_same_responses_as_from_etcd(
    pair: Pair, size: int, is_second: bool
) -> None:
    head = connections.get(b"Host: x\r\nConnection: close\r\nX: %b\r\n" % (b"v" * size))
    ours, theirs = ask(pair, connections.GET * is_second + head, half_close=False)
    assert ours == theirs
    assert ("431" in ours[-1]) == (size == 1_200_000)


@pytest.mark.parametrize("case", differences.EDGES)
def test_listed_http_differences_from_etcd_are_real(pair: Pair, case: str) -> None:
    data = differences.EDGES[case].data
    ours, theirs = ask(pair, data, half_close=False)
    assert ours != theirs
