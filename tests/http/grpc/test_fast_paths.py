"""The fast paths of a gRPC connection give the same results as its general paths."""

from random import Random

import h2.events
import h2.settings
import hpack
import pytest

from etcdpy.http.grpc.admission import STREAM_WINDOW
from etcdpy.http.grpc.messages import pack
from etcdpy.http.grpc.ping_policy import BANDWIDTH_ACK_DELAY_S, BANDWIDTH_PAYLOAD
from etcdpy.http.grpc.request_head import Head, HeadReader, read_head
from etcdpy.http.http2.frames import FRAME_BYTES_MAX, WINDOW_DEFAULT
from etcdpy.http.http2.hpack import Field
from tests.http.grpc.client import Client
from tests.http.grpc.services import CHAT, ECHO, LARGE, LATE

ODD_TIMEOUTS = [b"", b"5", b"+5S", b"-5S", b"0n", b"5x", b"123456789u", b"1" * 200]
ODD_FIELDS = [
    (b"hasleader", b"true"),
    (b"token", b"abc.1"),
    (b"token", b"t" * 3000),
    (b"grpc-encoding", b"gzip"),
    (b"grpc-timeout", b"7S"),
    (b"content-type", b"text/plain"),
    (b"a-bin", b"!"),
]


def random_fields(random: Random) -> list[Field]:
    fields = [(b":method", b"POST"), (b":path", b"/a/%d" % random.randrange(2))]
    fields += [(b":authority", b"x"), (b"content-type", b"application/grpc")]
    timeout = b"%d%c" % (random.randrange(10 ** random.randint(1, 8)), random.choice(b"HMSmun"))
    fields.append((b"grpc-timeout", random.choice([timeout] * 50 + ODD_TIMEOUTS)))
    if random.random() < 0.3:
        fields.insert(random.randint(3, 5), random.choice(ODD_FIELDS))
    return fields


def describe(head: Head) -> dict[str, object]:
    found = {name: getattr(head, name) for name in dir(head) if not name.startswith("_")}
    del found["with_timeout"]
    rejection = head.rejection
    return found | {"rejection": rejection and (rejection.status, rejection.text, rejection.reset)}


@pytest.mark.parametrize("has_http", [False, True])
def test_cached_heads_equal_parsed_heads(has_http: bool) -> None:
    random = Random(1)
    encoder = hpack.Encoder()
    reader = HeadReader(has_http=has_http)
    for _ in range(1500):
        fields = random_fields(random)
        block = encoder.encode(fields, huffman=len(str(fields)) < 500 and random.random() < 0.5)
        assert describe(reader.read(block)) == describe(read_head(fields, has_http))


def client_with_windows(size: int) -> Client:
    client = Client()
    client.h2.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: size})
    client.h2.increment_flow_control_window(size)
    client.turn()
    return client


@pytest.mark.parametrize("window", [3000, 40_000, 1 << 24])
def test_messages_arrive_intact_whether_they_are_framed_at_once_or_queued(window: int) -> None:
    random = Random(window)
    client = client_with_windows(window)
    chat = client.begin(CHAT)
    client.send(chat, b"", is_last=False)
    client.turn()
    sent = [b""]
    edges = [3, 4096, FRAME_BYTES_MAX - 5, 2 * FRAME_BYTES_MAX - 5, 100_000]
    for _ in range(12):
        messages = [random.randbytes(random.choice(edges) + random.randint(-1, 1)) for _ in "abcd"]
        streams = [client.begin(ECHO) for _ in messages]
        for stream, message in zip(streams, messages, strict=True):
            client.send(stream, message)
            client.services.chat.calls[0].send(message)
        client.turn()
        sent += messages
        assert [client.messages(stream) for stream in streams] == [[each] for each in messages]
        assert {client.status(stream) for stream in streams} == {(0, "")}
        assert client.services.chat.calls[0].sender.window == (
            client.h2.inbound_flow_control_window
        )
    assert client.messages(chat) == sent


def test_a_limited_amount_of_long_messages_bypasses_the_queue() -> None:
    client = client_with_windows(1 << 24)
    client.ask(LATE, b"")
    call = client.services.late.calls[0]
    for _ in range(2):
        call.send(bytes(128 * 1024))
    assert not call.waiting_bytes
    call.send(bytes(128 * 1024))
    assert call.waiting_bytes


def test_a_stream_is_served_alike_however_its_messages_are_split_into_frames() -> None:
    random = Random(2)
    messages = [random.randbytes(random.choice([0, 10, 16_000])) for _ in range(900)]
    assert sum(map(len, messages)) > STREAM_WINDOW
    for split_share in (0, 0.5, 1):
        client = client_with_windows(1 << 24)
        chat = client.begin(CHAT)
        client.send(chat, messages[0], is_last=False)  # a new stream's window is one frame
        client.turn()
        for data in map(pack, messages[1:]):
            at = random.randrange(1, len(data)) if random.random() < split_share else 0
            for part in filter(None, (data[:at], data[at:])):
                client.h2.send_data(chat, part)  # raises unless the window was reopened in time
            if random.random() < 0.2:
                client.turn()
        client.h2.end_stream(chat)
        client.turn()
        assert client.services.chat.messages == messages
        assert client.data[chat] == b"".join(map(pack, messages))
        assert client.status(chat) == (0, "")
        assert client.grpc.metrics[CHAT.encode()].received == len(messages)
        assert not client.server.has_partial_message


def test_only_one_bandwidth_ping_at_a_time_is_acknowledged_late() -> None:
    client = Client()

    def acknowledged() -> list[bytes | None]:
        client.turn()
        events, client.events = client.events, []
        return [each.ping_data for each in events if isinstance(each, h2.events.PingAckReceived)]

    client.h2.ping(BANDWIDTH_PAYLOAD)
    client.h2.ping(bytes(8))
    assert acknowledged() == [bytes(8)]
    client.echo()
    client.h2.ping(BANDWIDTH_PAYLOAD)
    assert acknowledged() == [BANDWIDTH_PAYLOAD]
    client.loop.pass_time(BANDWIDTH_ACK_DELAY_S)
    assert acknowledged() == [BANDWIDTH_PAYLOAD]


def test_a_bandwidth_ping_during_a_long_response_is_acknowledged_at_once() -> None:
    client = Client()
    client.is_reading = False
    client.ask(LARGE, b"1000000")
    client.h2.ping(BANDWIDTH_PAYLOAD)
    client.turn()
    assert isinstance(client.events[-1], h2.events.PingAckReceived)


@pytest.mark.parametrize("size", [3_000, 30_000, 50_000, 200_000])
@pytest.mark.parametrize("is_timer_due", [False, True])
def test_a_late_ack_never_makes_a_go_client_enlarge_its_windows(
    size: int, is_timer_due: bool
) -> None:
    """Before grpc-go 1.49, that can fail a call which starts at that moment: grpc/grpc-go#5358."""
    client = Client()
    for _ in range(3):
        client.events.clear()
        client.h2.ping(BANDWIDTH_PAYLOAD)
        for _ in range(1 + WINDOW_DEFAULT // size):
            client.ask(LARGE, b"%d" % size)
            if is_timer_due:
                client.send_out()
                client.loop.pass_time(BANDWIDTH_ACK_DELAY_S)
            client.turn()
        (ack,) = [each for each in client.events if isinstance(each, h2.events.PingAckReceived)]
        before = client.events[: client.events.index(ack)]
        sample = sum(len(each.data) for each in before if isinstance(each, h2.events.DataReceived))
        assert sample < 0.66 * WINDOW_DEFAULT


def test_the_ack_of_a_bandwidth_ping_waits_again_after_a_large_response() -> None:
    client = Client()
    client.ask(LARGE, b"50000")
    client.turn()
    for is_prompt in (True, False):
        client.events.clear()
        client.h2.ping(BANDWIDTH_PAYLOAD)
        client.echo()
        acks = [each for each in client.events if isinstance(each, h2.events.PingAckReceived)]
        assert len(acks) == is_prompt
