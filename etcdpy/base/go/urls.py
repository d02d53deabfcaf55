"""Parse, validate and format URLs as etcd does, with the same error messages.

Flags, environment variables, the YAML file, `--initial-cluster` and the members API all accept the
same URL lists and must report the same errors. The grammar is that of Go's `net/url`, implemented
here because Python's `urllib` differs in most edge cases. Nothing here resolves a name or opens a
socket.
Source: spec/v2/config.md section 4, spec/v2/members.md section 3.1.
"""

import re
import string
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import quote, unquote_to_bytes

from etcdpy.base.go.addresses import is_ip, split_host_port
from etcdpy.base.go.gotext import go_quote

SCHEMES = ("http", "https", "unix", "unixs")
TLS_SCHEMES = ("https", "unixs")

_PLAIN_URL = re.compile(r"(https?)://([a-z0-9.-]+:[0-9]+)")
_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*):(.*)")
_USERINFO = frozenset(string.ascii_letters + string.digits + "-._:~!$&'()*+,;=%@")
#: Characters allowed unescaped in a host. Go is lenient here for backward compatibility.
_HOST = frozenset(string.ascii_letters + string.digits + "-_.~!$&'()*+,;=:[]<>\"")
_FRAGMENT = frozenset(string.ascii_letters + string.digits + "-_.~$&+,/:;=?@!()*'[]%")
_BAD_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2}).{0,2}", re.DOTALL)
_ESCAPE_OR_CHARACTER = re.compile(r"%.{0,2}|.", re.DOTALL)
#: Whitespace as Go defines it. Unlike `str.strip`, Go excludes the ASCII separators 0x1c to 0x1f.
_SPACES = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(
    map(chr, range(0x2000, 0x200B))
)


class UrlError(ValueError):
    """A URL is invalid. The message matches etcd's."""


class Url(NamedTuple):
    """A validated URL: it has a supported scheme, a host and port, and no path."""

    scheme: str
    userinfo: str | None  # user, or user:password, escaped
    host: str  # "host:port", unescaped, with the brackets of an IPv6 address
    query: str | None
    fragment: str  # escaped

    def __str__(self) -> str:
        """Format the URL as etcd does in logs and in the member list."""
        user = "" if self.userinfo is None else self.userinfo + "@"
        query = "" if self.query is None else "?" + self.query
        fragment = "#" + self.fragment if self.fragment else ""
        host = _escape(self.host, "".join(_HOST) + "/")
        return f"{self.scheme}://{user}{host}{query}{fragment}"


def parse_urls(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the URLs normalized as in etcd and sorted. Duplicates are kept.

    Raises: UrlError for the first invalid URL.
    """
    return tuple(sorted(str(parse_url(text)) for text in texts))


def parse_client_urls(texts: Iterable[str]) -> tuple[str, ...]:
    """Like `parse_urls`, but also accept the path of a Unix socket."""
    return tuple(sorted(str(parse_listen_url(text)) for text in texts))


def parse_url(text: str) -> Url:
    """Parse a URL that can be advertised to peers or clients. Raises: UrlError."""
    text = text.strip(_SPACES)
    url, path = split_url(text)
    if url.scheme not in SCHEMES:
        raise UrlError(f"URL scheme must be http, https, unix, or unixs: {text}")
    try:
        split_host_port(url.host)
    except ValueError:
        raise UrlError(f'URL address does not have the form "host:port": {text}') from None
    if path:
        raise UrlError(f"URL must not contain a path: {text}")
    return url


def parse_listen_url(text: str) -> Url:
    """Parse a listen URL. For a Unix socket, `host` may be any path. Raises: UrlError."""
    url, path = split_url(text.strip(_SPACES))
    if url.scheme in ("unix", "unixs") and url.host + path:
        return url._replace(host=url.host + path)
    return parse_url(text)


def parse_initial_cluster(text: str) -> dict[str, tuple[str, ...]]:
    """Parse `name=url,name=url` into each member's sorted peer URLs. A name may repeat.

    Raises: UrlError. An entry without `=` is treated as having an empty URL.
    """
    urls: dict[str, list[str]] = {}
    for entry in text.split(","):
        if entry:
            name, _, url = entry.partition("=")
            urls.setdefault(name, []).append(url)
    return {name: parse_urls(own) for name, own in urls.items()}


def can_bind(url: str) -> bool:
    """Return whether a listener can be opened on `url` without a DNS lookup."""
    parsed = parse_listen_url(url)
    if parsed.scheme.startswith("unix"):
        return True
    host = split_host_port(parsed.host).host
    return host == "localhost" or is_ip(host)


def _escape(text: str, safe: str) -> str:
    """Percent-encode everything except letters, digits and `safe`, including invalid UTF-8."""
    return quote(text, safe=safe, errors="surrogateescape")


def split_url(text: str) -> tuple[Url, str]:
    """Split any URL into its parts and its path. Raises: UrlError with Go's message."""
    if plain := _PLAIN_URL.fullmatch(text):  # saves a quarter of an embedded member's start-up
        scheme, host = plain.groups()
        return Url(scheme, userinfo=None, host=host, query=None, fragment=""), ""
    body, _, fragment = text.partition("#")
    try:
        url, path = _split_body(body)
    except ValueError as error:
        raise UrlError(f"parse {go_quote(body)}: {error}") from None
    try:
        return url._replace(fragment=_rewrite_fragment(fragment)), path
    except ValueError as error:
        raise UrlError(f"parse {go_quote(text)}: {error}") from None


def _rewrite_fragment(text: str) -> str:
    """Return a fragment unchanged if all its characters are allowed, or else re-escape it."""
    plain = _unescape(text)
    return text if set(text) <= _FRAGMENT else _escape(plain, "$&+,/:;=?@!()*~")


def _split_body(text: str) -> tuple[Url, str]:
    """Split the part of a URL before the fragment. Raises: ValueError with Go's message."""
    if any(char < " " or char == "\x7f" for char in text):
        raise ValueError("net/url: invalid control character in URL")
    if text.startswith(":"):
        raise ValueError("missing protocol scheme")
    match = _SCHEME.fullmatch(text)
    if match:
        scheme = match[1].lower()
        rest = match[2]
    else:
        scheme = ""
        rest = text
    rest, has_query, query_text = rest.partition("?")
    query = query_text if has_query else None
    userinfo = None
    host = ""
    if not rest.startswith("/"):
        if not scheme and ":" in rest.partition("/")[0]:
            raise ValueError("first path segment in URL cannot contain colon")
        # With a scheme, this is Go's "opaque" form. It has no host, so it is rejected later.
        rest = "" if scheme else rest
    elif rest.startswith("//") and (scheme or not rest.startswith("///")):
        authority, slash, tail = rest[2:].partition("/")
        userinfo, host = _split_authority(authority)
        rest = slash + tail
    return Url(scheme, userinfo, host, query, ""), _unescape(rest)


def _split_authority(text: str) -> tuple[str | None, str]:
    user, at, host_text = text.rpartition("@")
    host = _parse_host(host_text)
    if not at:
        return None, host
    if not set(user) <= _USERINFO:
        raise ValueError("net/url: invalid userinfo")
    # The first colon separates user and password. Any other colon is escaped.
    parts = [_escape(_unescape(part), "$&+,;=~") for part in user.split(":", 1)]
    return ":".join(parts), host


def _parse_host(text: str) -> str:
    """Return the host with its port, unescaped. Raises: ValueError."""
    if not text.startswith("["):
        _, colon, port = text.rpartition(":")
        _check_port(colon + port if colon else "")
        return _unescape_host(text)
    end = text.rfind("]")
    if end < 0:
        raise ValueError("missing ']' in host")
    _check_port(text[end + 1 :])
    zone = text.find("%25", 0, end)
    if zone < 0:
        return _unescape_host(text)
    return (
        _unescape_host(text[:zone])
        + _unescape_host(text[zone:end], is_zone=True)
        + _unescape_host(text[end:])
    )


def _check_port(text: str) -> None:
    """Raise ValueError unless the text after the host is empty or a colon followed by digits."""
    if not re.fullmatch("(:[0-9]*)?", text):
        raise ValueError(f"invalid port {go_quote(text)} after host")


def _unescape(text: str) -> str:
    """Decode all %XX escapes. Raises: ValueError if a `%` is not followed by two hex digits."""
    if bad := _BAD_ESCAPE.search(text):
        raise ValueError(f"invalid URL escape {go_quote(bad[0])}")
    data = unquote_to_bytes(text.encode("utf-8", "surrogateescape"))
    return data.decode("utf-8", "surrogateescape")


def _unescape_host(text: str, *, is_zone: bool = False) -> str:
    """Decode a host. Only non-ASCII bytes and the `%25` before an IPv6 zone may be escaped."""
    for piece in _ESCAPE_OR_CHARACTER.findall(text):
        if piece[0] == "%":
            char = _unescape(piece)
            is_allowed = (char in _HOST or char == " ") if is_zone else not char.isascii()
            if not is_allowed and char != "%":
                raise ValueError(f"invalid URL escape {go_quote(piece)}")
        elif piece.isascii() and piece not in _HOST:
            raise ValueError(f"invalid character {go_quote(piece)} in host name")
    return _unescape(text)
