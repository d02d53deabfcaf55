"""The console's static files, as a fixed table in memory.

The table is read once, so no part of a request ever becomes a file path, and a running member keeps
serving one release after its package has been upgraded.

Source: RFC 9110 sections 8.8.3, 12.5.3 and 13.1.2.
"""

import gzip
import hashlib
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from etcdpy.base.system.paths import is_file
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response

STATIC_DIRECTORY: Final = Path(__file__).with_name("static")
INDEX_NAME: Final = "index.html"

_TEXT: Final = b"text/plain; charset=utf-8"
#: Content types by suffix. Other files are not served. Licence files may have no suffix.
_TYPES: Final = {
    "": _TEXT,
    ".css": b"text/css; charset=utf-8",
    ".html": b"text/html; charset=utf-8",
    ".js": b"text/javascript; charset=utf-8",
    ".json": b"application/json",
    ".md": _TEXT,
    ".png": b"image/png",
    ".svg": b"image/svg+xml",
    ".txt": _TEXT,
}
_ZERO_WEIGHT: Final = re.compile(r"q=0(?:\.0*)?").fullmatch


class _Variant(NamedTuple):
    """One encoding of a file."""

    etag: str
    full: Response
    not_modified: Response


class _File(NamedTuple):
    plain: _Variant
    compressed: _Variant  # the same as `plain` if gzip does not make the file smaller


class StaticFiles:
    """The files of a directory, by relative path. Creating it blocks, so use a thread."""

    def __init__(self, directory: Path = STATIC_DIRECTORY) -> None:
        """Read and compress the files. Raises: OSError."""
        self._files: dict[bytes, _File] = {}
        for path in sorted(directory.rglob("*")):
            name = path.relative_to(directory).as_posix()
            is_hidden = "/." in f"/{name}"  # the file or one of its directories starts with a dot
            if path.suffix in _TYPES and not is_hidden and is_file(path):
                self._files[name.encode()] = _load(path)

    def respond(self, name: bytes, headers: Mapping[str, str]) -> Response:
        """Return the response to a GET or HEAD of `name`, which is empty for the page itself."""
        file = self._files.get(name or INDEX_NAME.encode())
        if file is None:
            return wire.NOT_FOUND
        is_gzip = _accepts_gzip(headers.get("Accept-Encoding", ""))
        variant = file.compressed if is_gzip else file.plain
        tags = {
            tag.strip().removeprefix("W/") for tag in headers.get("If-None-Match", "").split(",")
        }
        is_cached = variant.etag in tags or "*" in tags
        return variant.not_modified if is_cached else variant.full


def _load(path: Path) -> _File:
    data = path.read_bytes()
    content_type = b"Content-Type: %b\r\n" % _TYPES[path.suffix]
    plain = _make_variant(data, content_type)
    # Without a time in the gzip header, all members compute the same ETag.
    packed = gzip.compress(data, compresslevel=6, mtime=0)
    if len(packed) >= len(data):
        return _File(plain, plain)
    return _File(plain, _make_variant(packed, content_type + b"Content-Encoding: gzip\r\n"))


def _make_variant(body: bytes, content_headers: bytes) -> _Variant:
    etag = f'"{hashlib.sha256(body).hexdigest()[:32]}"'
    cache_headers = b"ETag: %b\r\nVary: Accept-Encoding\r\n" % etag.encode()
    return _Variant(
        etag,
        Response(200, content_headers + cache_headers, body),
        Response(304, cache_headers, is_length_hidden=True),
    )


def _accepts_gzip(accepted: str) -> bool:
    for preference in accepted.lower().split(","):
        coding, _, weight = preference.partition(";")
        if coding.strip() == "gzip":
            return not _ZERO_WEIGHT(weight.strip())
    return False
