"""Changes a value in a member's log without breaking its checksums."""

from etcdpy.store.wal import record
from etcdpy.store.wal.segments import frames
from tests.harness.process import Member


def forge_log_value(member: Member, old: bytes, new: bytes) -> None:
    """Change a value in a stopped member's log with valid checksums, as bad memory could."""
    (path,) = member.data_dir.rglob("*.segment")
    data = path.read_bytes()
    header, link = record.decode_segment_header(data, str(path))
    for frame in frames(data, header.salt, link.end):
        body = data[frame.end - frame.length : frame.end].replace(old, new)
        encoded, _ = record.encode_frame(header.salt, frame.kind, frame.offset, body)
        data = data[: frame.offset] + encoded + data[frame.end :]
    path.write_bytes(data)
