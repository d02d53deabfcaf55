"""Seeded inputs for the decoders of etcdctl and of the console."""

from collections.abc import Iterator
from random import Random

from etcdpy.pb.messages.kubernetes import Envelope, TypeMeta
from etcdpy.pb.wire import length_delimited, tag_of, varint
from tests.harness.kubernetes_objects import load

_PIECES = [
    *(text.encode() for text in ("\x1b[31m", "\u202e", "\u2028", "\x85", "\ufeff", "é😀", "\xa0")),
    *b"\n \n \n--- \r \t # : - | \" ' \\ null No 1e3 a b <script> \xff \0".split(b" "),
    b" ",
    b"x" * 1100,
]


def field(number: int, data: bytes) -> bytes:
    return length_delimited(tag_of(number, 2), data)


def wrap(body: bytes, kind: str = "Pod", metadata: bytes = b"") -> bytes:
    """Return a stored object that has `body` after its metadata."""
    type_meta = TypeMeta(apiVersion="v1", kind=kind)
    return b"k8s\0" + Envelope(typeMeta=type_meta, raw=field(1, metadata) + body).encode()


def nested(depth: int) -> bytes:
    body = b"\x08\x01"
    for _ in range(depth):
        body = field(2, body)
    return body


def mutate(random: Random, data: bytes) -> bytes:
    at = random.randrange(len(data) + 1)
    return data[:at] + random.randbytes(random.randrange(2)) + data[at + random.randrange(2) :]


def _text(random: Random) -> bytes:
    return b"".join(random.choices(_PIECES, k=random.randrange(5)))


def _message(random: Random, depth: int) -> bytes:
    parts = []
    for number in sorted(random.choices(range(1 if depth else 2, 6), k=random.randrange(5))):
        kind = random.randrange(6)
        if kind == 0:
            parts.append(tag_of(number, 0) + varint(random.getrandbits(random.choice([3, 64]))))
        elif kind == 1:
            wire_type, size = random.choice([(1, 8), (5, 4)])
            parts.append(tag_of(number, wire_type) + random.randbytes(size))
        else:
            data = _message(random, depth + 1) if kind < 4 and depth < 3 else _text(random)
            parts.append(field(number, mutate(random, data) if random.random() < 0.1 else data))
    return b"".join(parts)


def generated(seed: int, count: int) -> Iterator[bytes]:
    """Yield objects with a valid envelope and metadata, but hostile texts and any other fields."""
    random = Random(seed)
    for _ in range(count):
        name, key, value = (_text(random).replace(b"\xff", b"") for _ in range(3))
        metadata = field(1, name) + field(12, field(1, key) + field(2, value))
        yield wrap(_message(random, 0), random.choice(["Pod", "Secret"]), metadata)


def damaged(seed: int, count: int) -> Iterator[bytes]:
    """Yield real objects in which a byte was changed, inserted or removed."""
    random = Random(seed)
    values = [value for _, value in load().values()]
    for _ in range(count):
        yield mutate(random, random.choice(values))
