"""Long responses become JSON in slices, as fast as the client reads, with the same bytes."""

import asyncio
from collections import Counter
from random import Random

import pytest
from google.protobuf.message import Message

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.client_connection import STREAM_WINDOW
from etcdpy.http.grpc.local import InProcessServer
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.server import GrpcLimits
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.kv_pb2 import Event, KeyValue
from etcdpy.server.v3.gateway.json_codec import SHORT_BYTES, write_message, write_result
from etcdpy.server.v3.gateway.responses import VALUE_PIECE_BYTES, Responses, TruncatedError

PATH = "/test.Service/Call"
HEADER = rpc.ResponseHeader(cluster_id=2**63, revision=7)
SIZES = [0, 1, 200, SHORT_BYTES - 20, SHORT_BYTES, VALUE_PIECE_BYTES, VALUE_PIECE_BYTES + 1]


class Service(Method):
    """Sends the given messages, and counts the bytes that it had to produce."""

    def __init__(self, *messages: Message) -> None:
        self.messages = [message.SerializeToString() for message in messages]
        self.drawn_bytes = 0

    def on_message(self, call: Call, message: bytes) -> None:
        for data in self.messages:
            if len(data) < 4096:
                call.send(data)
            else:
                call.send_parts(len(data), self._parts(data))
        call.finish()

    def _parts(self, data: bytes):
        for begin in range(0, len(data), 30_000):
            self.drawn_bytes += 30_000
            yield data[begin : begin + 30_000]


class Reader:
    """A client that notes in which loop iteration it got each part."""

    def __init__(
        self, port: InProcessServer, turn: asyncio.Lock, clock: list[int], metadata=()
    ) -> None:
        self.stream = port.connect().open_raw(PATH, metadata=metadata)
        self.stream.send(b"", is_last=True)
        self.responses = Responses(self.stream, self, turn)
        self.parts: list[tuple[int, bytes]] = []
        self.is_reading = asyncio.Event()
        self.is_reading.set()
        self._clock = clock

    async def prepare(self, size: int) -> None:
        pass

    def send_part(self, part: bytes) -> None:
        self.parts.append((self._clock[0], part))

    async def ready(self) -> None:
        await self.is_reading.wait()

    async def read(self, kind: type[Message], is_stream: bool = False) -> bytes:
        while await self.responses.has_next():
            self.send_part(await self.responses.convert(kind, is_stream=is_stream))
        return b"".join(part for _, part in self.parts)


def port_of(service: Service) -> InProcessServer:
    return InProcessServer({PATH.encode(): service}, GrpcLimits(), asyncio.get_running_loop())


def convert(
    *messages: Message, is_stream=False, clients=1, metadata=()
) -> tuple[bytes, list[bytes]]:
    """Return what each client gets, and what all together got in each loop iteration."""

    async def run() -> tuple[bytes, list[bytes]]:
        port = port_of(Service(*messages))
        turn = asyncio.Lock()
        clock = [0]
        readers = [Reader(port, turn, clock, metadata) for _ in range(clients)]
        reading = asyncio.gather(*(one.read(type(messages[0]), is_stream) for one in readers))
        while not reading.done():
            clock[0] += 1
            await asyncio.sleep(0)
        (text,) = set(await reading)
        by_iteration: dict[int, bytes] = {}
        for iteration, part in (each for one in readers for each in one.parts):
            by_iteration[iteration] = by_iteration.get(iteration, b"") + part
        return text, list(by_iteration.values())

    return asyncio.run(run())


def draw_pairs(random: Random) -> list[KeyValue]:
    sizes = random.choices(SIZES, k=random.randrange(4)) + [3] * random.choice([0, 1, 600])
    random.shuffle(sizes)
    return [
        KeyValue(
            key=random.randbytes(random.choice(SIZES) + 1 if size > 3 else 2),
            mod_revision=random.getrandbits(40),
            value=random.randbytes(size),
            lease=random.choice([0, -5]),
        )
        for size in sizes
    ]


def draw_responses(random: Random) -> list[Message]:
    ranged = rpc.RangeResponse(header=HEADER, kvs=draw_pairs(random), more=True, count=9)
    deleted = rpc.DeleteRangeResponse(header=HEADER, deleted=3, prev_kvs=draw_pairs(random))
    puts = [{"response_put": {"prev_kv": pair}} for pair in draw_pairs(random)[:3]]
    inner = rpc.TxnResponse(header={}, responses=[{"response_delete_range": deleted}, *puts])
    operations = [{"response_txn": inner}, {"response_put": {}}, {"response_range": ranged}]
    events = [Event(type=one.lease % 2, kv=one, prev_kv=one) for one in draw_pairs(random)]
    names = ['ä"\n' * random.choice([1, SHORT_BYTES]) for _ in range(4)]
    return [
        ranged,
        rpc.TxnResponse(header=HEADER, succeeded=True, responses=operations),
        rpc.WatchResponse(header=HEADER, watch_id=1, fragment=True, events=events),
        rpc.LeaseTimeToLiveResponse(TTL=-1, keys=[pair.key for pair in draw_pairs(random)]),
        rpc.SnapshotResponse(remaining_bytes=1, blob=random.randbytes(random.choice(SIZES))),
        rpc.AuthUserListResponse(header=HEADER, users=names),
    ]


@pytest.mark.parametrize("seed", range(6))
def test_the_bytes_are_those_of_the_whole_message(seed: int) -> None:
    for message in draw_responses(Random(seed)):
        if seed % 2:
            assert convert(message)[0] == write_message(message)
        else:
            assert convert(message, message, is_stream=True)[0] == write_result(message) * 2


def test_the_bytes_are_the_same_wherever_a_batch_ends() -> None:
    for size in range(SHORT_BYTES - 40, SHORT_BYTES + 5):
        pairs = [KeyValue(key=b"a", value=bytes(size), lease=1), KeyValue(key=b"b")]
        message = rpc.RangeResponse(header=HEADER, kvs=pairs, count=2**40)
        assert convert(message)[0] == write_message(message)


def test_a_compressed_response_is_understood() -> None:
    message = rpc.RangeResponse(kvs=[KeyValue(key=b"a", value=bytes(3000))])
    assert convert(message, metadata=[(b"grpc-encoding", b"gzip")])[0] == write_message(message)


def test_all_clients_together_get_a_bounded_number_of_bytes_per_iteration() -> None:
    message = rpc.RangeResponse(kvs=[KeyValue(key=b"a", value=bytes(1_000_000))] * 3)
    text, iterations = convert(message, clients=8)
    assert text == write_message(message)
    assert max(map(len, iterations)) < 4 * VALUE_PIECE_BYTES


@pytest.mark.parametrize("is_stream", [False, True])
def test_a_bounded_number_of_short_keys_is_converted_per_iteration(is_stream: bool) -> None:
    event = Event(kv=KeyValue(key=b"0123456789", mod_revision=5))
    one = rpc.WatchResponse(events=[event])
    many = rpc.WatchResponse(events=[event] * 5000)
    _, iterations = convert(*([one] * 5000 if is_stream else [many]), is_stream=True)
    counts = Counter({place: part.count(b'"kv"') for place, part in enumerate(iterations)})
    assert counts.total() == 5000
    assert max(counts.values()) < 1000


def test_a_client_that_does_not_read_stops_the_service_and_truncation_is_noticed() -> None:
    service = Service(rpc.RangeResponse(kvs=[KeyValue(value=bytes(1_000_000))] * 30))

    async def run() -> None:
        reader = Reader(port_of(service), asyncio.Lock(), [0])
        reader.is_reading.clear()
        reading = asyncio.create_task(reader.read(rpc.RangeResponse))
        for _ in range(1000):
            await asyncio.sleep(0)
        assert len(reader.parts) == 1
        assert 0 < service.drawn_bytes <= 2.1 * STREAM_WINDOW
        reader.stream.cancel()
        reader.is_reading.set()
        with pytest.raises(TruncatedError):
            await reading

    asyncio.run(run())
