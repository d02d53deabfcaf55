"""Parsers for query strings, form bodies and media types, with Go's rules and error texts.

`parse_qsl` and the `email` package are not used because they accept input that etcd rejects, and
their error texts differ.

Source: spec/v2/keys.md section 3.
"""

import re
from urllib.parse import unquote_to_bytes

from etcdpy.base.go.gotext import go_quote_bytes

FORM_TYPE = b"application/x-www-form-urlencoded"

_BAD_ESCAPE = re.compile(rb"%(?![0-9A-Fa-f]{2})")
# Long texts are decoded in pieces, which is faster and lets other threads run in between.
_PIECE_BYTES = 8192
# Matches one piece, extended if necessary so that no percent escape is split.
_PIECES = re.compile(rb"(?s).{1,%d}(?:(?<=%%)..|(?<=%%.).)?" % _PIECE_BYTES)
_TOKEN = rb"[!#$%&'*+\-.^_`{|}~0-9A-Za-z]"
_TYPE = re.compile(rb"(?s)(%b*)(/?)(%b*)(.*)" % (_TOKEN, _TOKEN))
# A backslash escapes a quote or a backslash. Elsewhere it does not affect where a string ends.
_QUOTED = rb'"(?:\\["\\]|[^"\r\n])*+"'
_PARAMETER = re.compile(rb";\s*(%b+)\s*=\s*(%b+|%b)\s*" % (_TOKEN, _TOKEN, _QUOTED))


class FormError(ValueError):
    """The query, the body or its media type cannot be read; `cause` is Go's text."""

    def __init__(self, cause: bytes) -> None:
        super().__init__(cause)
        self.cause = cause


def unescape(text: bytes) -> bytes:
    """Decode percent escapes once, and leave `+` unchanged. Raises: FormError."""
    bad = _BAD_ESCAPE.search(text)
    if bad is not None:
        escape = go_quote_bytes(text[bad.start() : bad.start() + 3])
        raise FormError(b"invalid URL escape %b" % escape)
    if len(text) <= _PIECE_BYTES:
        return unquote_to_bytes(text)
    return b"".join(map(unquote_to_bytes, _PIECES.findall(text)))


def parse(text: bytes, values: dict[bytes, bytes]) -> FormError | None:
    """Add the fields of a query or form body to `values`; the first value of each name wins.

    As in etcd, a malformed field is skipped and parsing continues. The error is returned instead of
    raised, because the caller decides which of several errors to report.
    """
    if b"%" not in text and b";" not in text:
        for field in text.replace(b"+", b" ").split(b"&"):
            if field:
                name, _, value = field.partition(b"=")
                if name not in values:
                    values[name] = value
        return None
    return _parse_escaped(text, values)


def _parse_escaped(text: bytes, values: dict[bytes, bytes]) -> FormError | None:
    """Do the work of `parse` for text that has escapes or semicolons."""
    error: FormError | None = None
    for field in text.split(b"&"):
        if b";" in field:
            error = FormError(b"invalid semicolon separator in query")
            continue
        if not field:
            continue
        raw_name, _, raw_value = field.partition(b"=")
        try:
            name = unescape(raw_name.replace(b"+", b" "))
            value = unescape(raw_value.replace(b"+", b" "))
        except FormError as bad_escape:
            error = error or bad_escape
            continue
        values.setdefault(name, value)
    return error


def media_type(header: bytes) -> bytes:
    """Return the lower-case media type of a Content-Type header, which may be empty.

    Raises: FormError with the text of Go's mime.ParseMediaType.
    """
    if header == FORM_TYPE or not header:
        return header
    base, mark, rest = header.partition(b";")
    kind = base.lower().strip()
    _check_type(kind)
    _check_parameters(mark + rest)
    return kind


def _check_type(kind: bytes) -> None:
    """Raise FormError unless `kind` is `token` or `token/token`."""
    first, slash, second, rest = _TYPE.findall(kind)[0]
    if not first:
        raise FormError(b"mime: no media type")
    if rest and not slash:
        raise FormError(b"mime: expected slash after first token")
    if slash and not second:
        raise FormError(b"mime: expected token after slash")
    if rest:
        raise FormError(b"mime: unexpected content after media subtype")


def _check_parameters(text: bytes) -> None:
    """Raise FormError unless `text` is a list of `; name=value`, with an optional final `;`."""
    seen: dict[bytes, bytes] = {}
    position = 0
    while found := _PARAMETER.match(text, position):
        value = found[2].strip(b'"')
        if seen.setdefault(found[1].lower(), value) != value:
            raise FormError(b"mime: duplicate parameter name")
        position = found.end()
    if text[position:].strip() not in (b"", b";"):
        raise FormError(b"mime: invalid media parameter")
