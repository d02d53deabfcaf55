"""The response parser gives the same result for any split, and rejects malformed input."""

import pytest

from etcdpy.http.http1.receiver import BodyPart
from etcdpy.server.proxy.v2.response_parser import (
    HEAD_BYTES_MAX,
    BadResponseError,
    ResponseHead,
    ResponseParser,
)

SIZED = b"HTTP/1.1 200 OK\r\nX-Etcd-Index: 7\r\nContent-Length: 5\r\n\r\nhello"
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nhel\r\n2\r\nlo\r\n0\r\n\r\n"


def read(*pieces: bytes, is_for_head: bool = False) -> tuple[ResponseHead, bytes, bool]:
    """Return the head, the body, and whether the response is complete."""
    reader = ResponseParser(is_for_head=is_for_head)
    head = None
    body = b""
    is_last = False
    for piece in pieces:
        reader.feed(piece)
        while (event := reader.next_event()) is not None:
            if isinstance(event, ResponseHead):
                assert head is None
                head = event
            else:
                assert isinstance(event, BodyPart)
                assert not is_last
                body += event.data
                is_last = event.is_last
    assert head is not None
    assert not is_last or reader.is_done
    return head, body, reader.is_done


@pytest.mark.parametrize("data", [SIZED, CHUNKED])
def test_every_split_gives_the_same_result(data: bytes) -> None:
    for at in range(1, len(data)):
        head, body, is_done = read(data[:at], data[at:])
        assert (head.status, body, is_done) == (200, b"hello", True)
    head, body, is_done = read(*(data[i : i + 1] for i in range(len(data))))
    assert (head.status, body, is_done) == (200, b"hello", True)
    assert head.is_keep_alive


def test_headers_are_found_whatever_their_case() -> None:
    head, _, _ = read(SIZED)
    assert head.find(b"x-etcd-index") == b"7"
    assert head.find(b"missing") is None


def test_a_response_to_head_and_a_204_have_no_body() -> None:
    _, body, is_done = read(SIZED.removesuffix(b"hello"), is_for_head=True)
    assert (body, is_done) == (b"", True)
    _, body, is_done = read(b"HTTP/1.1 204 No Content\r\n\r\n")
    assert (body, is_done) == (b"", True)


def test_an_informational_response_is_skipped() -> None:
    head, body, _ = read(b"HTTP/1.1 100 Continue\r\n\r\n" + SIZED)
    assert (head.status, body) == (200, b"hello")


def test_a_body_without_a_length_ends_with_the_connection() -> None:
    reader = ResponseParser(is_for_head=False)
    reader.feed(b"HTTP/1.0 200 OK\r\n\r\nhello")
    head = reader.next_event()
    part = reader.next_event()
    assert isinstance(head, ResponseHead)
    assert not head.is_keep_alive
    assert part == BodyPart(b"hello", is_last=False)
    assert reader.end()


@pytest.mark.parametrize("data", [SIZED[:-1], CHUNKED[:-5], CHUNKED[:-1], SIZED[:20], b""])
def test_a_truncated_response_is_not_complete(data: bytes) -> None:
    reader = ResponseParser(is_for_head=False)
    reader.feed(data)
    while reader.next_event() is not None:
        pass
    assert not reader.end()


@pytest.mark.parametrize(
    "data",
    [
        b"BAD\r\n\r\n",
        b"HTTP/2.0 200 OK\r\n\r\n",
        b"HTTP/1.1 20 OK\r\n\r\n",
        b"HTTP/1.1 2000 OK\r\n\r\n",
        b"HTTP/1.1 099 OK\r\n\r\n",
        b"HTTP/1.1 101 Switching Protocols\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nno colon\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        SIZED + b"more",
        b"x" * (HEAD_BYTES_MAX + 1),
    ],
)
def test_a_malformed_response_is_rejected(data: bytes) -> None:
    with pytest.raises(BadResponseError):
        read(data)
