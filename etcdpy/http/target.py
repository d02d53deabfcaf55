"""From a request target to a path: decoding, cleaning, redirects, as Go's net/http does it.

The path of a key is data: it must be taken from the raw bytes of the request line, decoded exactly
once, and never be put right by a framework on its way.
Source: spec/v2/keys.md sections 1 and 2.
"""

import re
from typing import NamedTuple
from urllib.parse import quote_from_bytes

from etcdpy.http.form import FormError, unescape

_BAD_BYTE = re.compile(rb"[\x00-\x20\x7f]")
_SCHEME = re.compile(rb"[A-Za-z][A-Za-z0-9+.-]*:")
# By Go's rules, by which escapes in a host are for bytes above ASCII and the percent sign only.
_USER = re.compile(rb"(?:[A-Za-z0-9\-._:~!$&'()*+,;=@]|%[0-9A-Fa-f]{2})*")
_HOST = re.compile(
    rb"(?:[A-Za-z0-9\-._~!$&'()*+,;=:\[\]<>\"\x80-\xff]|%25|%[89A-Fa-f][0-9A-Fa-f])*"
)
# Nothing but a port follows the last bracket of a host that begins with one, else its last colon.
_PORT = re.compile(rb"\[.*\](?::[0-9]*)?|(?!\[)(?:[^:]*|.*:[0-9]*)")
_PATH_SAFE = "-_.~$&+,/:;=@"
_HTML_ESCAPES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})


class Target(NamedTuple):
    """A request target, taken apart: the decoded path and the query as it came."""

    path: bytes
    raw_query: bytes


class TargetError(ValueError):
    """The target is not one that a request line may carry."""


def split(raw: bytes, method: str = "GET") -> Target:
    """Take a target apart; the host of an absolute one is ignored.

    `method` matters for CONNECT only, whose target may be a host.

    Raises: TargetError for control bytes, bad escapes, and what is neither path nor URL.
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
    """Return the host that a good target names itself, maybe with a port; empty for a path.

    It goes before that of the header, by RFC 9112 section 3.2.2.
    """
    text = raw.partition(b"?")[0]
    if text[:1] == b"/":
        return b""
    if method == "CONNECT":
        text = b"http://" + text
    _, mark, rest = text.partition(b"://")
    return unescape(rest.partition(b"/")[0].rpartition(b"@")[2]) if mark else b""


def _path_of_url(text: bytes) -> bytes:
    """Return the path of `*` or of an absolute URL; what has a scheme and no slash has none."""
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
        raise TargetError("no host in the URL")
    return slash + path


def clean(path: bytes) -> bytes:
    """Return the shortest equal path; a trailing slash stays."""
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
    return cleaned + b"/" if path.endswith(b"/") and kept else cleaned


def redirect_to(path: bytes, raw_query: bytes) -> tuple[bytes, bytes]:
    """Return location and page of the redirect to a cleaned path; the query stays as it came."""
    url = quote_from_bytes(path, _PATH_SAFE).encode()
    if raw_query:
        url += b"?" + raw_query
    location = b"".join(b"%c" % byte if byte < 0x80 else b"%%%02x" % byte for byte in url)
    text = url.decode("latin-1").translate(_HTML_ESCAPES)
    return location, b'<a href="%b">Moved Permanently</a>.\n\n' % text.encode("latin-1")
