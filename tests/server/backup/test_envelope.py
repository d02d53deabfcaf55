"""Stored objects round-trip unchanged, or are rejected with the cause."""

import random
import zlib

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.backup import envelope
from etcdpy.server.backup.envelope import Key, WrongKeyError, read_key_file, seal, unseal

SECRET = "5f" * 32
KEY = Key(SECRET.encode())
OTHER_KEY = Key(b"x" * 32)
CONTENTS = [b"", b"a", b"password" * 10_000, random.Random(1).randbytes(20_000)]


@pytest.mark.parametrize("key", [None, KEY], ids=["plain", "encrypted"])
@pytest.mark.parametrize("content", CONTENTS, ids=len)
def test_content_round_trips_and_never_grows_much(key, content):
    data = seal(key, "t/log/1", content)
    assert unseal(key, "t/log/1", data) == content
    assert len(data) <= len(content) + 50


def test_encryption_hides_the_content_and_its_hash():
    content = CONTENTS[-1]
    assert content[:16] in seal(None, "name", content)
    assert content[:16] not in seal(KEY, "name", content)
    assert seal(KEY, "name", content) != seal(KEY, "name", content)
    assert len({envelope.digest(key, content) for key in (None, KEY, OTHER_KEY)}) == 3


@pytest.mark.parametrize("key", [None, KEY], ids=["plain", "encrypted"])
def test_any_flipped_byte_truncation_or_rename_is_damage_and_not_a_wrong_key(key):
    data = seal(key, "name", b"some content")
    flipped = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in range(len(data))]
    cases = [("name", one) for one in (*flipped, *(data[:end] for end in range(len(data))))]
    for name, damaged in [*cases, ("other name", data)]:
        with pytest.raises(ValueError, match="at offset") as raised:
            unseal(key, name, damaged)
        assert not isinstance(raised.value, WrongKeyError)


def test_a_change_with_a_correct_checksum_is_caught_by_the_encryption():
    data = bytearray(seal(KEY, "name", b"some content")[:-4])
    data[-1] ^= 1
    data += zlib.crc32(b"name" + data).to_bytes(4)
    with pytest.raises(ValueError, match="changed after it had been encrypted"):
        unseal(KEY, "name", bytes(data))


@pytest.mark.parametrize(
    ("written", "read", "message"),
    [
        (KEY, None, "pass --backup-key-file"),
        (None, KEY, "not encrypted"),
        (KEY, OTHER_KEY, "holds"),
    ],
)
def test_a_wrong_key_is_named(written, read, message):
    with pytest.raises(WrongKeyError, match=message):
        unseal(read, "name", seal(written, "name", b"content"))


def test_content_beyond_the_limit_is_rejected_in_both_directions(monkeypatch):
    data = seal(None, "name", bytes(1000))
    monkeypatch.setattr(envelope, "CONTENT_BYTES_MAX", 900)
    with pytest.raises(ValueError, match="too large"):
        unseal(None, "name", data)
    with pytest.raises(ValueError, match="larger than"):
        seal(None, "name", bytes(1000))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", [SECRET, f" {SECRET}\r\n", f"{SECRET[:9]}\n{SECRET[9:]}\n\n"])
def test_a_key_file_survives_editors(tmp_path, text, encoding):
    (tmp_path / "key").write_bytes(text.encode(encoding))
    assert read_key_file(str(tmp_path / "key")).id == KEY.id


def test_a_binary_key_is_used_whole(tmp_path):
    secret = b"\n" + random.Random(2).randbytes(30) + b" "
    (tmp_path / "key").write_bytes(secret)
    assert read_key_file(str(tmp_path / "key")).id == Key(secret).id


@pytest.mark.parametrize(
    "content", [None, b"", b"password" + b" " * 40, b"a" * 70_000], ids=range(4)
)
def test_an_unusable_key_file_is_named(tmp_path, content):
    if content is not None:
        (tmp_path / "key").write_bytes(content)
    with pytest.raises(ConfigError, match=f"backup key file {tmp_path}/key"):
        read_key_file(str(tmp_path / "key"))
