"""The format of the lines, the limits of the queue, and the file's faults."""

import base64
import errno
import json
import os
import random
import stat
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.server.audit import fields, reasons
from etcdpy.server.audit import file as file_module
from etcdpy.server.audit.file import AuditFile, open_private
from etcdpy.server.audit.log import BURST_S, QUEUE_BYTES_MAX, AuditLog
from etcdpy.server.member.audit_log import open_file
from etcdpy.server.settings.config import Config
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.server.audit.audited import read_lines

PIECES = [b'"', b"\\", b"\n", b"\0", b"\x1b[2J", b"\x7f", b"\xff", b"\xed\xa0\x80", b"a", b"%b"]
PIECES += [text.encode() for text in ("\x9b", "\u202e", "\u2028", "é", "😀")] + [b"x" * 500]


def test_any_bytes_give_printable_json_from_which_they_can_be_recovered() -> None:
    rng = random.Random(0)
    for _ in range(2000):
        key = b"".join(rng.choices(PIECES, k=rng.randrange(12)))
        data = b"{%b}" % fields.text(b"key", key)[1:]
        assert all(32 <= byte < 127 for byte in data), key
        found = json.loads(data)
        exact = base64.b64decode(found.get("key_base64", "")) or found["key"].encode()
        assert exact == key[: fields.TEXT_BYTES_MAX]
        assert found.get("key_length", len(exact)) == len(key)


def test_a_list_of_keys_is_limited_and_counts_what_it_omits() -> None:
    worst = b"\xff" * 5000
    entry = fields.key_entry(b"delete", worst, fields.text(b"range_end", worst))
    data = fields.keys([entry] * 1000, bytes)
    found = json.loads(b"{%b}" % data[1:])
    assert len(found["keys"]) + found["keys_omitted"] == 1000
    assert len(data) + 2 * len(fields.text(b"certificate", worst)) < 95 * 1024


def test_peer_urls_lose_their_credentials() -> None:
    urls = ["http://user:p@ss@127.0.0.1:1", "user:pass@127.0.0.1:2"]
    assert fields.peer_urls(urls) == b',"peer_urls":"http://127.0.0.1:1,127.0.0.1:2"'


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "audit.log"


@pytest.fixture
def disk() -> Iterator[threading.Event]:
    """An event that unblocks the writes of the `hanging` fixture."""
    event = threading.Event()
    yield event
    event.set()


def hanging(path: Path, disk: threading.Event) -> AuditFile:
    return AuditFile(str(path), open_private(str(path)), lambda _size: disk.wait() and None)


def write(file: AuditFile, *numbers: int) -> None:
    file.put(b"".join(b'{"n":%d}\n' % number for number in numbers))
    wait_until(lambda: file.written_bytes == file.queued_bytes, DEADLINE_S, "the writer")


def numbers_in(*paths: Path) -> list[int]:
    return [line["n"] for path in paths for line in read_lines(path)]


def reject(log: AuditLog, reason: bytes, body: bytes = b"") -> bool:
    if is_admitted := log.admit_rejection(reason):
        log.add_rejection(reason, body + fields.rejected(reason))
    return is_admitted


def test_a_hung_disk_drops_rejections_before_changes_and_the_file_reports_both(
    path: Path, disk: threading.Event
) -> None:
    log = AuditLog(hanging(path, disk), 1, 0)
    body = b',"pad":"%b"' % (b"x" * 60_000)
    rejections = sum(reject(log, reasons.INVALID, body) for _ in range(1000))
    for _ in range(400):
        log.add_change(body + fields.OK)
    assert (log.dropped_rejection_count, log.dropped_change_count) == (1000 - rejections, 0)
    for _ in range(200):
        log.add_change(body + fields.OK)
    assert log.waiting_bytes() < QUEUE_BYTES_MAX + 2 * len(body)
    disk.set()
    log.finish()
    log.file.close(30)
    *lines, notice = read_lines(path)
    assert notice["operation"] == "Dropped"
    assert notice["rejections"] == 1000 - rejections
    assert 0 < notice["changes"] == 600 - sum(line["result"] == "ok" for line in lines)


def test_a_flood_of_one_reason_hides_neither_other_reasons_nor_later_rejections(path: Path) -> None:
    now = [100.0]
    log = AuditLog(open_file(Config(audit_log=str(path))), 1, 8, lambda: now[0])
    assert sum(reject(log, reasons.RATE_LIMITED) for _ in range(1000)) == 8 * BURST_S
    assert reject(log, reasons.UNAUTHENTICATED)
    now[0] += 1
    assert sum(reject(log, reasons.RATE_LIMITED) for _ in range(1000)) == 8
    log.tick()
    log.file.close(30)
    assert read_lines(path)[-1]["rejections"] == log.dropped_rejection_count == 2000 - 88


def test_a_bug_in_a_hook_is_counted_and_does_not_reach_the_request(path: Path) -> None:
    log = AuditLog(open_file(Config(audit_log=str(path))), 1, 0)
    log.guard({}.pop)("missing")
    log.finish()
    log.file.close(30)
    assert [line["changes"] for line in read_lines(path)] == [1]


def test_closing_does_not_wait_for_a_hung_disk(
    path: Path, disk: threading.Event, caplog: pytest.LogCaptureFixture
) -> None:
    file = hanging(path, disk)
    file.put(b"{}\n")
    file.close(0.01)
    assert "failed to write the last 3 bytes" in caplog.text


def test_a_full_disk_leaves_no_partial_line_and_loses_nothing_once_it_has_room(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    handle = open_private(str(path))
    room = [12]
    real_write = os.write

    def write_some(to: int, data: bytes) -> int:
        if to != handle:
            return real_write(to, data)
        if (left := room[0] - os.fstat(to).st_size) <= 0:
            raise OSError(errno.ENOSPC, "No space left on device")
        return real_write(to, data[:left])

    monkeypatch.setattr(os, "write", write_some)
    monkeypatch.setattr(file_module, "RETRY_INTERVAL_S", 0.005)
    file = AuditFile(str(path), handle, lambda _size: None)
    file.put(b'{"n":1}\n{"n":2}\n')
    wait_until(lambda: file.error_count > 1, DEADLINE_S, "a retry")
    room[0] = 1000
    write(file, 3)
    file.close(30)
    assert numbers_in(path) == [1, 2, 3]


def test_rotation_keeps_the_newest_files_and_all_are_private(path: Path) -> None:
    path.write_bytes(b"")
    path.chmod(0o644)
    file = open_file(Config(audit_log=str(path), audit_log_max_bytes=10, audit_log_max_backups=2))
    for number in range(5):
        write(file, number)
        threading.Event().wait(0.002)  # rotated files are named after the millisecond
    file.close(30)
    wait_until(
        lambda: len(list(path.parent.iterdir())) == 3, DEADLINE_S, "the removal of old files"
    )
    files = sorted(path.parent.iterdir())
    assert numbers_in(*files) == [2, 3, 4]
    assert {stat.S_IMODE(one.stat().st_mode) for one in files} == {0o600}


def test_the_writer_follows_a_renamed_removed_or_truncated_file(path: Path) -> None:
    file = open_file(Config(audit_log=str(path)))
    write(file, 0)
    old = path.rename(path.with_suffix(".1"))
    for number, disturb in enumerate((path.unlink, lambda: os.truncate(path, 0), path.touch), 1):
        write(file, number)
        assert numbers_in(old, path) == [0, number]
        disturb()
    file.close(30)


def test_a_line_that_a_crash_left_incomplete_does_not_spoil_the_next(path: Path) -> None:
    path.write_bytes(b'{"n":')
    file = open_file(Config(audit_log=str(path)))
    write(file, 1)
    file.close(30)
    assert path.read_bytes() == b'{"n":\n{"n":1}\n'
