"""The table of static files: types, validators and compression."""

import gzip
from pathlib import Path

import pytest

from etcdpy.http.messages.wire import Response
from etcdpy.server.console.files import STATIC_DIRECTORY, StaticFiles

SCRIPT = b"export const one = 1;\n" * 100
GZIP = {"Accept-Encoding": "br, gzip;q=0.5"}


@pytest.fixture
def files(tmp_path: Path) -> StaticFiles:
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys/tree.js").write_bytes(SCRIPT)
    for name in ("index.html", ".hidden", "keys/.tree.js", "tool.py"):
        (tmp_path / name).write_bytes(b"<p>")
    return StaticFiles(tmp_path)


def header(response: Response, name: str) -> str | None:
    return dict(line.split(": ", 1) for line in response.headers.decode().splitlines()).get(name)


def test_only_files_of_known_types_are_served_by_their_exact_names(files: StaticFiles) -> None:
    assert header(files.respond(b"", {}), "Content-Type") == "text/html; charset=utf-8"
    script = files.respond(b"keys/tree.js", {})
    assert header(script, "Content-Type") == "text/javascript; charset=utf-8"
    for name in (b".hidden", b"keys/.tree.js", b"tool.py", b"keys", b"keys/../index.html", b"\0"):
        assert files.respond(name, {}).status == 404, name


def test_a_file_is_compressed_only_if_that_is_accepted_and_smaller(files: StaticFiles) -> None:
    packed = files.respond(b"keys/tree.js", GZIP)
    assert (header(packed, "Content-Encoding"), gzip.decompress(packed.body)) == ("gzip", SCRIPT)
    assert header(packed, "Vary") == "Accept-Encoding"
    for accepted in ("", "identity", "gzip;q=0", "br, gzip; q=0.00", "notgzip"):
        assert files.respond(b"keys/tree.js", {"Accept-Encoding": accepted}).body == SCRIPT
    assert files.respond(b"", GZIP).body == b"<p>"


def test_an_etag_matches_only_the_same_content_and_encoding(
    files: StaticFiles, tmp_path: Path
) -> None:
    etag = header(files.respond(b"keys/tree.js", GZIP), "ETag")
    cached = {"If-None-Match": f'"other", W/{etag}'}
    unchanged = StaticFiles(tmp_path).respond(b"keys/tree.js", GZIP | cached)
    assert (unchanged.status, unchanged.body, header(unchanged, "ETag")) == (304, b"", etag)
    assert files.respond(b"keys/tree.js", cached).status == 200
    (tmp_path / "keys/tree.js").write_bytes(SCRIPT * 2)
    assert StaticFiles(tmp_path).respond(b"keys/tree.js", GZIP | cached).status == 200


def test_a_running_member_keeps_the_files_that_it_started_with(
    files: StaticFiles, tmp_path: Path
) -> None:
    (tmp_path / "keys/tree.js").unlink()
    assert files.respond(b"keys/tree.js", {}).body == SCRIPT


def test_every_file_of_the_console_has_a_type() -> None:
    files = StaticFiles()
    for path in filter(Path.is_file, STATIC_DIRECTORY.rglob("*")):
        name = path.relative_to(STATIC_DIRECTORY).as_posix()
        assert files.respond(name.encode(), {}).body == path.read_bytes(), name
