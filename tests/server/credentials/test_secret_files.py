"""The file of a join token or a root password gives the same secret, whichever tool wrote it."""

import asyncio
import os
from types import SimpleNamespace

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.credentials.secret_files import (
    read_join_token,
    read_root_password,
    reread_root_password,
)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_byte_order_mark_and_white_space_are_no_part_of_the_token(tmp_path, encoding):
    (tmp_path / "token").write_bytes("\ufeff 0123456789abcdef\r\n".encode(encoding))
    assert read_join_token(str(tmp_path / "token")) == b"0123456789abcdef"


@pytest.mark.parametrize("token", [b"x" * 16, b"x" * 4096, b"\xff\xfe" + b"x" * 15])
def test_other_bytes_are_kept(tmp_path, token):
    (tmp_path / "token").write_bytes(token)
    assert read_join_token(str(tmp_path / "token")) == token


@pytest.mark.parametrize("token", [b"", b"x" * 15 + b"\n", b"x" * 4097, b"x" * 4096 + b"\n"])
def test_a_short_token_or_a_long_file_is_rejected(tmp_path, token):
    (tmp_path / "token").write_bytes(token)
    with pytest.raises(ConfigError, match="must hold a secret of 16 to 4096 bytes"):
        read_join_token(str(tmp_path / "token"))


def test_the_flag_is_optional_but_its_file_must_exist(tmp_path):
    assert read_join_token("") == b""
    with pytest.raises(ConfigError, match=r"cannot read --join-token-file .*missing: "):
        read_join_token(str(tmp_path / "missing"))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("end", ["", "\n", "\r\n", "\n\n"])
@pytest.mark.parametrize("password", ["x", " caf\u00e9: $a ", "x" * 72])
def test_a_byte_order_mark_and_line_ends_are_no_part_of_a_password(
    tmp_path, encoding, end, password
):
    (tmp_path / "secret").write_bytes(f"{password}{end}".encode(encoding))
    assert read_root_password(str(tmp_path / "secret")) == password


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"", "is empty"),
        (b"\xef\xbb\xbf \r\n", "is empty"),
        (b"hunter2\nhunter2\n", "has more than one line"),
        (b"hunter2".ljust(73, b"x"), "is too long"),
        (b"hunter2" * 100_000, "is too long"),
        (b"hunter2\xe9", "is not UTF-8 text"),
        (b"hunter2\0", "is not UTF-8 text"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_unusable_password_is_rejected_without_being_shown(tmp_path, content, cause):
    (tmp_path / "secret").write_bytes(content)
    with pytest.raises(ConfigError, match=f"--root-password-file .* {cause};") as raised:
        read_root_password(str(tmp_path / "secret"))
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("create", "expected"),
    [
        (lambda path: path.write_text("new\n"), "new"),
        (lambda path: path.write_text(""), "known"),
        (lambda _: None, "known"),
        (os.mkfifo, "known"),
    ],
    ids=["edited", "emptied", "missing", "pipe"],
)
def test_only_a_usable_file_replaces_the_known_password(tmp_path, create, expected):
    create(tmp_path / "secret")
    config = SimpleNamespace(root_password_file=str(tmp_path / "secret"))
    assert asyncio.run(reread_root_password(config, "known")) == expected
