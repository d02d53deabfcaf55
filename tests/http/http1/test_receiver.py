"""The request parser produces the same events however the bytes are split."""

import gc

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from etcdpy.base.http_defaults import HEADER_BYTES_MAX
from etcdpy.http.http1.receiver import BodyPart, Event, Receiver, Rejection
from etcdpy.http.messages import wire
from etcdpy.http.messages.request_head import Head, HeadReader
from tests.harness.raw_http import put, request
from tests.http.mutations import PIECES

GET = request(is_last=False)
PUT = put(b"/a", b"value=1", is_last=False)
CHUNKED = request(b"PUT", b"/c", b"Transfer-Encoding: chunked\r\n") + b"3\r\nabc\r\n0\r\n\r\n"
ODD = "FOO /é HTTP/1.1\nHost: x\nA: b\n c\n\n".encode()
BAD = b"GET /%zz HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n"


def new_receiver() -> Receiver:
    return Receiver(HeadReader(is_muxed=True))


def drain(receiver: Receiver) -> list[Event]:
    events = []
    while (event := receiver.next_event()) is not None:
        events.append(event)
    return events


def merged(events: list[Event]) -> list[Event]:
    """Return the events with the parts of each body joined."""
    whole: list[Event] = []
    for event in events:
        last = whole[-1] if whole else None
        if isinstance(event, BodyPart) and isinstance(last, BodyPart) and not last.is_last:
            whole[-1] = BodyPart(last.data + event.data, event.is_last, event.error_text)
        else:
            whole.append(event)
    return whole


def receive(data: bytes, portion: int) -> list[Event]:
    receiver = new_receiver()
    events = []
    for position in range(0, len(data), portion):
        receiver.feed(data[position : position + portion])
        events += drain(receiver)
    return merged(events)


@given(st.lists(st.sampled_from((GET, PUT, CHUNKED, ODD, BAD, *PIECES))), st.integers(1, 40))
@example([GET, PUT, CHUNKED, ODD, BAD, GET], 1)
def test_splitting_the_input_changes_nothing(pieces: list[bytes], portion: int) -> None:
    data = b"".join(pieces)
    in_portions = receive(data, portion)
    at_once = receive(data, max(1, len(data)))
    assert [comparable(event) for event in in_portions] == [comparable(event) for event in at_once]


def comparable(event: Event) -> object:
    """Return an event as a value that can be compared."""
    if not isinstance(event, Head):
        return event
    fields = event.fields
    lines = (list(fields.headers.items()), fields.body_size, fields.is_keep_alive)
    return event.method, event.target, event.is_http10, lines


@pytest.mark.parametrize("portion", [1, 3, 10_000])
def test_requests_before_a_bad_one_are_whole_and_none_comes_after_it(portion: int) -> None:
    events = receive(GET + PUT + CHUNKED + ODD + BAD + GET, portion)
    heads = [event for event in events if isinstance(event, Head)]
    assert [head.method for head in heads] == ["GET", "PUT", "PUT", "FOO"]
    assert events[2] == BodyPart(b"value=1", True)
    assert events[4] == BodyPart(b"abc", True)
    assert events[-1] == Rejection(wire.rejection(400))


def test_the_request_line_is_checked_before_the_head_is_complete() -> None:
    receiver = new_receiver()
    receiver.feed(b"GET")
    assert drain(receiver) == []
    assert receiver.has_begun_head
    receiver.feed(b" /a b HTTP/1.1\r\n")
    assert drain(receiver) == [Rejection(b"")]
    assert not receiver.has_begun_head


@pytest.mark.parametrize("portion", [1000, 65536, 10_000_000])
@pytest.mark.parametrize("is_ended", [False, True])
def test_a_head_over_the_limit_is_rejected_however_it_is_split(
    portion: int, is_ended: bool
) -> None:
    start = b"GET / HTTP/1.1\r\nHost: x\r\nA: "
    filler = b"v" * (HEADER_BYTES_MAX - len(start) - 4)
    assert isinstance(receive(start + filler + b"\r\n\r\n", portion)[0], Head)
    over = start + filler + b"v" + b"\r\n\r\n" * is_ended + b"v" * 5 * (not is_ended)
    assert receive(over, portion) == [Rejection(wire.rejection(431), is_too_long=True)]


def test_nothing_follows_a_broken_body() -> None:
    broken = request(b"PUT", b"/c", b"Transfer-Encoding: chunked\r\n") + b"3\r\nabcd\r\n"
    events = receive(broken + GET, 10_000)
    assert events[1:] == [BodyPart(b"abc", True, b"malformed chunked encoding")]


@pytest.mark.parametrize(
    ("data", "rejection"),
    [
        (b"", None),
        (b"GET /a", Rejection(b"")),
        (b"GET /a HTTP/1.1\r\nHost", Rejection(wire.rejection(400))),
        (GET, None),
        (GET + b"GET /a", Rejection(wire.rejection(400))),
        (PUT[:-1], None),
    ],
)
def test_an_eof_inside_a_head_is_rejected(data: bytes, rejection: Rejection | None) -> None:
    receiver = new_receiver()
    receiver.feed(data)
    drain(receiver)
    assert receiver.end() == rejection


def test_stray_line_ends_are_skipped_after_a_post_only() -> None:
    post = request(b"POST", b"/a", b"", b"v", is_last=False)
    for portion in (1, 10_000):
        assert len(receive(post + b"\r\n\r\n" + GET, portion)) == 3
        assert isinstance(receive(post + b"\r\n\r\n\n" + GET, portion)[2], Rejection)
        assert isinstance(receive(PUT + b"\r\n" + GET, portion)[2], Rejection)


def test_the_last_read_of_a_long_body_is_not_kept() -> None:
    receiver = new_receiver()
    data = put(b"/a", bytes(300_000), is_last=False)
    for part in (data[:1000], last := data[1000:]):
        receiver.feed(part)
        drain(receiver)
    assert last not in gc.get_referents(receiver)
