"""Translates the heads of ordinary HTTP messages between HTTP/2 fields and HTTP/1 text.

Handlers read and write heads only in the HTTP/1 form. A request is validated here first: a line
break or a framing header in an HTTP/2 field must never become part of that text, because the v2
proxy forwards it to members. The module does no I/O.

Source: RFC 9113 sections 8.2 and 8.3.
"""

import re
from functools import lru_cache
from typing import Final

from etcdpy.http.http2.hpack import Field, encode_string, literal

_NAME: Final = re.compile(rb"[!#$%&'*+\-.^_`|~0-9a-z]+").fullmatch
_METHOD: Final = re.compile(rb"[!#$%&'*+\-.^_`|~0-9A-Za-z]+").fullmatch
_PATH: Final = re.compile(rb"\*|/[^\x00-\x20\x7f]*").fullmatch
_CONTROL: Final = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]").search
PSEUDO_NAMES: Final = frozenset([b":method", b":scheme", b":authority", b":path"])
#: Headers that describe an HTTP/1 connection and are forbidden in HTTP/2.
_CONNECTION_NAMES: Final = frozenset(
    [b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade"]
)
# The start of a literal field named ":status", by its index in the static table.
_STATUS: Final = b"\x08"
#: Most header lines repeat from response to response, so this many are cached.
_LINES_MAX: Final = 64


def format_request(fields: list[Field], *, has_body: bool) -> bytes | None:
    """Return the HTTP/1.1 head of a request, or None if the request is malformed.

    A body without a content-length is declared as chunked.
    """
    pseudo: dict[bytes, bytes] = {}
    lines: list[bytes] = []
    host = b""
    is_size_known = not has_body
    is_pseudo_over = False
    for name, value in fields:
        if _CONTROL(value):
            return None
        if name in PSEUDO_NAMES:
            if is_pseudo_over or name in pseudo:
                return None
            pseudo[name] = value
            continue
        is_pseudo_over = True
        if not _NAME(name) or name in _CONNECTION_NAMES:
            return None
        if name == b"host":
            host = value
        else:
            is_size_known = is_size_known or name == b"content-length"
            lines.append(b"%b: %b\r\n" % (name, value))
    method = pseudo.get(b":method", b"")
    path = pseudo.get(b":path", b"")
    if not (_METHOD(method) and _PATH(path) and pseudo.get(b":scheme")):
        return None
    if not is_size_known:
        lines.append(b"transfer-encoding: chunked\r\n")
    host = pseudo.get(b":authority") or host
    return b"%b %b HTTP/1.1\r\nhost: %b\r\n%b\r\n" % (method, path, host, b"".join(lines))


def encode_response(head: bytes) -> bytes:
    """Return the header block for an HTTP/1 response head, given without its empty line."""
    lines = head.split(b"\r\n")
    status_code = lines[0].split(b" ", 2)[1]  # from a line such as "HTTP/1.1 200 OK"
    status = _STATUS + encode_string(status_code)
    return status + b"".join(map(_encode_line, lines[1:]))


@lru_cache(_LINES_MAX)
def _encode_line(line: bytes) -> bytes:
    name, _, value = line.partition(b":")
    name = name.lower()
    return b"" if name in _CONNECTION_NAMES else literal(name, value.strip())
