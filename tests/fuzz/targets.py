"""The targets, each with the rule that it checks. The product itself writes the seeds of files."""

import base64
import io
import random
import re
from contextlib import redirect_stderr, suppress
from functools import partial
from pathlib import Path

import hpack
import msgpack

from etcdpy.base.blocks import ChecksumChain
from etcdpy.base.errors import EtcdError, FatalError, PeerError
from etcdpy.cli.verify.report import CannotCheckError, Report
from etcdpy.cli.verify.snapshot_file import check_snapshot_file
from etcdpy.cluster.peers.frames import FrameDecoder, FrameEncoder, FrameKind
from etcdpy.cluster.snapshots.restoring import restore
from etcdpy.consensus.codec import decode_messages, encode_messages
from etcdpy.consensus.messages import ConfState, Entry, EntryKind, Message, MessageKind
from etcdpy.http.http2.frames import Http2ConnectionError
from etcdpy.http.http2.hpack import HpackDecoder
from etcdpy.server.bootstrap.bootstrap import restorers_of
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.snapshots import file_format
from etcdpy.store.snapshots.reader import SnapshotReader
from etcdpy.store.wal import record, segments
from etcdpy.store.wal.replay import replay
from tests.fuzz import SEPARATOR, Target
from tests.fuzz.member import LiveMember
from tests.fuzz.requests import FORMS, as_gateway, as_v2, head, http
from tests.harness.deadlines import DEADLINE_S
from tests.harness.unknown_peer import UnknownPeer

SECRET = b"confidential"
ENCODED_SECRET = base64.b64encode(SECRET)
PAGE_BYTES = 4096
CONTENT = [
    as_v2(b"PUT keys/a value=" + SECRET),
    as_v2(b"POST keys/d ttl=99999&value=" + SECRET),
    as_gateway(b'lease/grant {"ID":7,"TTL":99999}'),
    as_gateway(b'kv/put {"key":"YQ==","value":"%b","lease":7}' % ENCODED_SECRET),
    as_gateway(b'kv/txn {"compare":[{"key":"Yg=="}],"success":[{"requestPut":{"key":"Yg=="}}]}'),
    as_gateway(b'kv/deleterange {"key":"Yg=="}'),
    as_gateway(b'auth/role/add {"name":"root"}'),
    as_gateway(b'auth/role/grant {"name":"root","perm":{"key":"YQ=="}}'),
    as_gateway(b'auth/user/add {"name":"root","password":"in no seed"}'),
    as_gateway(b'auth/user/grant {"user":"root","role":"root"}'),
]
AS_ROOT = b"Authorization: Basic %b\r\n" % base64.b64encode(b"root:in no seed")
ENABLE_AUTH = [
    as_v2(b'PUT auth/users/root {"user":"root","password":"in no seed"}'),
    as_v2(b'PUT auth/roles/guest {"role":"guest"}'),  # by default, guests may do everything
    as_gateway(b"auth/enable {}"),
    http(b"PUT", b"/v2/auth/enable", headers=AS_ROOT),
]


def split(data):
    cuts = sorted(random.Random(data).sample(range(1, len(data)), min(3, len(data) - 1)))
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, None], strict=True)]


def statuses(output):
    """A head with two faults gets 417 or 400, and only a late body gets 100."""
    found = re.findall(rb"HTTP/1\.[01] (?!100)(\d{3}) ", output)
    return [status.replace(b"417", b"400") for status in found]


def client(form, scratch):
    """No request causes an exception, and its status does not depend on how it is split."""
    live = LiveMember(scratch / "data", CONTENT)
    (encode, seeds) = FORMS[form]

    def differs(data, wait_s):
        before, in_pieces = (statuses(live.send(*p, wait_s=wait_s)) for p in ([data], split(data)))
        return before != in_pieces and before == statuses(live.send(data, wait_s=wait_s))

    def check(data):
        if form in ("http1", "http2"):
            # Writes change the state, so a difference counts only if it repeats.
            assert not all(differs(encode(data), wait_s) for wait_s in (0.004, 0.1, 1))
        else:
            live.send(encode(data))
        live.end_input()

    return Target(seeds(), check)


def auth(scratch):
    """Without a login, no request changes the state or reveals a value."""
    live = LiveMember(scratch / "data", CONTENT + ENABLE_AUTH)
    forms = list(FORMS.values())

    def state():
        return live.replica.tree.digest(), live.replica.kv_machine.digest()

    def check(data):
        encode, _ = forms[data[0] % len(forms)]
        before = state()
        request = encode(data[1:] or b" ")
        output = live.send(*split(request)) if len(data) % 2 else live.send(request)
        live.finish_writes()
        if state() != before:
            live.renew()
            raise AssertionError(f"the state has changed: {output}")
        live.end_input()
        assert not any(text in output and text not in data for text in (SECRET, ENCODED_SECRET))

    return Target([bytes([n]) + s for n, (_, seeds) in enumerate(forms) for s in seeds()], check)


def header_blocks(_):
    """Our HPACK decoder agrees with the library."""

    def check(data):
        decoder = HpackDecoder()
        library = hpack.Decoder(1 << 30)
        for block in data.split(SEPARATOR):
            ours = theirs = "error"
            with suppress(Http2ConnectionError):
                ours = decoder.read(block)
            with suppress(hpack.HPACKError):
                theirs = [tuple(map(bytes, field)) for field in library.decode(block, raw=True)]
            assert ours in (None, theirs), (ours, theirs)  # None: over our size limit
            if theirs == "error":
                return

    encoder = hpack.Encoder()
    blocks = [encoder.encode([(":path", "/a/b"), ("grpc-timeout", f"{n}9m")]) for n in range(3)]
    return Target([head(b"/a"), SEPARATOR.join(blocks)], check)


def read_log(live):
    """Return the bytes, the header and the frames of a member's only segment."""
    (path,) = live.path.rglob("*.segment")
    data = path.read_bytes()
    header, link = record.decode_segment_header(data, "")
    return data, header, list(segments.frames(data, header.salt, link.end))


def peer(scratch):
    """A bad frame raises only PeerError, and a command that passes validation stops no member."""
    live = LiveMember(scratch / "data", CONTENT)

    async def receive(stream):
        decoder = FrameDecoder(0, frozenset(FrameKind), 1 << 20)
        replica = live.replica
        for _, payload in [frame for piece in split(stream) for frame in decoder.feed(piece)]:
            for message in decode_messages(payload):
                is_unknown = message.kind is not MessageKind.PROPOSE
                replica.transport._validator.check([message], replica.status, is_unknown=is_unknown)
                for entry in () if is_unknown else message.entries:
                    if entry.kind == EntryKind.NORMAL and entry.data:
                        replica.driver.propose(entry.data)

    def framed(data):
        return FrameEncoder(0).encode(FrameKind.MESSAGES, data) + data

    def proposal(data, kind=EntryKind.NORMAL):
        return encode_messages(
            [Message(MessageKind.PROPOSE, 1, 2, entries=[Entry(0, 0, kind, data)])]
        )

    def check(data):
        for stream in (data, framed(data), framed(proposal(data))):
            with suppress(PeerError, EtcdError):
                live.run(receive(stream))
        live.finish_writes()
        live.end_input()

    data, _, frames = read_log(live)
    entries = [Entry(*row) for frame in frames for row in record.decode_batch(data, frame)[1]]
    commands = [entry.data for entry in entries if entry.data]
    sender = UnknownPeer(random.Random(0), 2, 1, ConfState((1, 2), ()), commands)
    batches = [encode_messages([sender.random_message(kind, 2, 9)]) for kind in MessageKind]
    batches += [proposal(entry.data, entry.kind) for entry in entries]
    return Target([*commands, *batches, framed(batches[0])], check)


def file_header(magic, version, body):
    crc = record.header_crc(version, body)
    return record.FILE_HEADER.pack(magic, version, len(body), crc) + body, crc


def log(scratch):
    """A segment is replayed or rejected with FatalError, also if its checksums are valid."""
    live = LiveMember(scratch / "data", CONTENT)
    files = OsFiles()
    live.stop()
    original, header, frames = read_log(live)
    path = scratch / next(live.path.rglob("*.segment")).name

    def with_checksums(first, *bodies):
        data, _ = file_header(record.SEGMENT_MAGIC, record.FORMAT_VERSION, first)
        for body in filter(None, bodies):
            data += record.encode_frame(header.salt, body[0], len(data), body[1:])[0]
        return data

    def check(data):
        is_raw = data.startswith(record.SEGMENT_MAGIC)
        path.unlink(missing_ok=True)  # ext4 flushes a file that is overwritten
        path.write_bytes(data if is_raw else with_checksums(*data.split(SEPARATOR)))
        with suppress(FatalError):
            found = segments.scan(files, str(scratch), header.store_id).segments
            replay(files, found, len(data) % 3, 500)

    first = msgpack.packb(header)
    bodies = [bytes([f.kind]) + original[f.end - f.length : f.end] for f in frames]
    install = bytes([record.INSTALL]) + msgpack.packb([[3, 0, 9], 9, 3])
    batch = bytes([record.BATCH]) + msgpack.packb([None, [[3, 10, 0, b""], [3, 11, 0, b""]]])
    seeds = [SEPARATOR.join([first, *rest]) for rest in (bodies, [install, batch, batch])]
    return Target([*seeds, original[: frames[2].end]], check)


def snapshot(scratch):
    """A member's snapshot is restored or rejected as damaged, also if its checksums are valid."""
    live = LiveMember(scratch / "data", CONTENT)
    path = scratch / "input"
    data_dir = live.replica.data_dir
    snapshotter = live.replica.snapshotter
    live.run(snapshotter._take())
    live.stop()

    def with_checksums(position, *blocks):
        owner = msgpack.packb([data_dir.store_id])
        data, crc = file_header(file_format.SNAPSHOT_MAGIC, file_format.FORMAT_VERSION, owner)
        chain = ChecksumChain(crc)
        blocks = [block for block in blocks if len(block) >= 2]
        for block in blocks:
            data += chain.frame(file_format.ROWS_KIND, block[1], block[2:], block[0])
        totals = sum(b[1] for b in blocks), len(blocks), sum(len(b) - 2 for b in blocks)
        footer = position + b"".join(map(msgpack.packb, totals))
        return data + chain.frame(file_format.FOOTER_KIND, 0, footer)

    def load(data):
        is_raw = data.startswith(file_format.SNAPSHOT_MAGIC)
        path.unlink(missing_ok=True)
        path.write_bytes(data if is_raw else with_checksums(*data.split(SEPARATOR)))
        with SnapshotReader(data_dir.files, str(path), data_dir.store_id) as reader:
            restore(reader.rows(), restorers_of(data_dir))

    def check(data):
        with suppress(FatalError, file_format.CorruptSnapshotError):
            load(data)

    saved = max(Path(data_dir.snapshots_path).glob("*.snap*"))
    with SnapshotReader(data_dir.files, str(saved), data_dir.store_id) as reader:
        position = msgpack.packb([*reader.meta, reader.level, 0, 0, 0])[:-3]
        blocks = [bytes([b.machine, b.row_count]) + b.data for b in reader.blocks()]
    seed = SEPARATOR.join([position, *blocks])
    load(seed)  # if it were rejected, no input would reach the rows
    return Target([seed, saved.read_bytes()], check)


def bolt(scratch):
    """`etcdpy verify` loads a backup as a restore does, or reports its damage."""
    live = LiveMember(scratch / "data", CONTENT)
    path = scratch / "input"
    output = live.send(as_gateway(b"maintenance/snapshot {}"), wait_s=DEADLINE_S)
    live.stop()
    saved = b"".join(map(base64.b64decode, re.findall(rb'"blob":"(.*?)"', output)))

    def check(data):
        path.unlink(missing_ok=True)
        path.write_bytes(b"".join(p.ljust(PAGE_BYTES, b"\0") for p in data.split(SEPARATOR)))
        report = Report(is_quiet=True)
        with suppress(CannotCheckError), redirect_stderr(io.StringIO()):
            check_snapshot_file(path, report, checks_hash=False)
        assert data != seed or not report.problem_count

    # Most mutations would otherwise hit the padding.
    pages = [saved[at : at + PAGE_BYTES].rstrip(b"\0") for at in range(0, len(saved), PAGE_BYTES)]
    seed = SEPARATOR.join(pages)
    return Target([seed], check)


#: Each target, and a pattern for the packages whose coverage guides it.
TARGETS = {
    "peer": (peer, "cluster.(apply|peers.(frames|validation))|consensus.codec|tree|mvcc|pb"),
    "log": (log, "store.wal"),
    "snapshot": (snapshot, "store.snapshots|cluster.snapshots|tree|mvcc"),
    "bolt": (bolt, "base.bolt|cli.verify|server.restore|tree|mvcc"),
    "auth": (auth, "http|server.(router|console|credentials|v2|v3)"),
    "http1": (partial(client, "http1"), "http|base.go|server.(router|console|v2|v3.gateway)"),
    "http2": (partial(client, "http2"), "http|server.router"),
    "v2": (partial(client, "v2"), "base.go|tree|server.v2"),
    "gateway": (partial(client, "gateway"), "base.go|server.v3"),
    "grpc": (partial(client, "grpc"), "pb|mvcc|server.v3"),
    "hpack": (header_blocks, "http.http2"),
}
