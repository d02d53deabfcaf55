"""Decodes and cleans request targets, and builds redirects, as Go's net/http does.

A key's path is data. It must be taken from the raw bytes of the request line and decoded exactly
once, and no framework may normalise it on the way.

Source: spec/v2/keys.md sections 1 and 2.
"""

import re
from typing import NamedTuple
from urllib.parse import quote_from_bytes

from etcdpy.http.messages.form import FormError, unescape

_BAD_BYTE = re.compile(rb"[\x00-\x20\x7f]")
_SCHEME = re.compile(rb"[A-Za-z][A-Za-z0-9+.-]*:")
# Go's rules: a host may percent-encode only non-ASCII bytes and the percent sign itself.
_USER = re.compile(rb"(?:[A-Za-z0-9\-._:~!$&'()*+,;=@]|%[0-9A-Fa-f]{2})*")
_HOST = re.compile(
    rb"(?:[A-Za-z0-9\-._~!$&'()*+,;=:\[\]<>\"\x80-\xff]|%25|%[89A-Fa-f][0-9A-Fa-f])*"
)
# Only a port may follow the closing bracket of an IPv6 host, or the last colon of another host.
_PORT = re.compile(rb"\[.*\](?::[0-9]*)?|(?!\[)(?:[^:]*|.*:[0-9]*)")
_PATH_SAFE = "-_.~$&+,/:;=@"
_HTML_ESCAPES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})


class Target(NamedTuple):
    """A parsed request target: the decoded path and the raw query."""

    path: bytes
    raw_query: bytes


class TargetError(ValueError):
    """The request target is invalid."""


def split(raw: bytes, method: str = "GET") -> Target:
    """Split a target into path and query; the host of an absolute URL is ignored.

    `method` matters only for CONNECT, whose target may be a host.

    Raises: TargetError for control bytes, bad escapes, or a target that is neither a path nor a
        URL.
    """
    if _BAD_BYTE.search(raw):
        raise TargetError("control byte or space in the target")
    path, _, query = raw.partition(b"?")
    if path[:1] != b"/":
        path = _path_of_url(b"http://" + path if method == "CONNECT" else path)
    if b"%" in path:
        try:
            path = unescape(path)
        except FormError as error:
            raise TargetError(str(error)) from error
    return Target(path, query)


def host_of(raw: bytes, method: str) -> bytes:
    """Return the host and optional port of a valid absolute target, or no bytes for a path.

    This host takes precedence over the Host header (RFC 9112 section 3.2.2).
    """
    text = raw.partition(b"?")[0]
    if text[:1] == b"/":
        return b""
    if method == "CONNECT":
        text = b"http://" + text
    _, mark, rest = text.partition(b"://")
    if not mark:
        return b""
    authority, _, _ = rest.partition(b"/")
    _, _, host = authority.rpartition(b"@")
    return unescape(host)


def _path_of_url(text: bytes) -> bytes:
    """Return the path of `*` or an absolute URL; it is empty if no slash follows the scheme."""
    if text == b"*":
        return text
    scheme = _SCHEME.match(text)
    if scheme is None:
        raise TargetError("neither a path nor a URL")
    rest = text[scheme.end() :]
    if not rest.startswith(b"//"):
        return rest if rest[:1] == b"/" else b""
    authority, slash, path = rest[2:].partition(b"/")
    user, _, host = authority.rpartition(b"@")
    if not (_USER.fullmatch(user) and _HOST.fullmatch(host) and _PORT.fullmatch(host)):
        raise TargetError("invalid host in the URL")
    return slash + path


def clean(path: bytes) -> bytes:
    """Return the shortest equivalent path, keeping a trailing slash."""
    if path[:1] == b"/" and b"//" not in path and b"/." not in path:
        return path
    kept: list[bytes] = []
    for part in path.split(b"/"):
        if part == b"..":
            if kept:
                kept.pop()
        elif part not in (b"", b"."):
            kept.append(part)
    cleaned = b"/" + b"/".join(kept)
    if path.endswith(b"/") and kept:
        cleaned += b"/"
    return cleaned


def redirect_to(path: bytes, raw_query: bytes) -> tuple[bytes, bytes]:
    """Return the Location and the HTML body of a redirect to `path`, with the query unchanged."""
    url = quote_from_bytes(path, _PATH_SAFE).encode()
    if raw_query:
        url += b"?" + raw_query
    location = b"".join(b"%c" % byte if byte < 0x80 else b"%%%02x" % byte for byte in url)
    text = url.decode("latin-1").translate(_HTML_ESCAPES)
    return location, b'<a href="%b">Moved Permanently</a>.\n\n' % text.encode("latin-1")
