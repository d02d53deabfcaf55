"""What a request that changes members wants, or the refusal that needs no cluster.

Apart from `members` because the order and the words of the checks are a contract of their own:
whose id, which media type, is the body JSON, is it what Go's decoder puts into a list of strings,
are these URLs.  A body is read only when what stands before it is accepted.
Source: spec/v2/members.md sections 3 and 3.1.
"""

from typing import NamedTuple

from etcdpy.base.gojson import reader as gojson_reader
from etcdpy.base.gojson.fields import StringList, fields_of
from etcdpy.base.gojson.reader import JsonError
from etcdpy.base.strconv import parse_uint
from etcdpy.base.urls import UrlError, parse_urls
from etcdpy.http.body_buffer import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.settings.flags.limits import ADMIN_BODY_BYTES_MAX

PREFIX = b"/v2/members"


# What Go calls the thing that the body is decoded into.
_TARGET = 'Go value of type struct { PeerURLs []string "json:\\"peerURLs\\"" }'
_FIELD = "Go struct field .peerURLs of type "


class RequestError(Exception):
    """The request is refused before the cluster is asked; `message` are the answer's."""

    def __init__(self, status: int, message: bytes) -> None:
        super().__init__(status, message)
        self.status = status
        self.message = message


class Change(NamedTuple):
    """An accepted request: an addition has no id, a removal no URLs."""

    member_id: int
    peer_urls: tuple[str, ...]  # ascending, repeated as the caller repeated them


async def read_change(exchange: Exchange) -> Change:
    """Return what a POST, whose path says nothing, a PUT or DELETE wants.  Raises: RequestError."""
    method = exchange.head.method
    member_id = 0 if method == "POST" else _parse_id(exchange.path)
    if method == "DELETE":
        return Change(member_id, ())
    media_type = _media_type(exchange.head.fields.content_type)
    if media_type != b"application/json":
        raise RequestError(415, b"Bad Content-Type %b, accept application/json" % media_type)
    try:
        return Change(member_id, _parse_peer_urls(await exchange.read_whole(ADMIN_BODY_BYTES_MAX)))
    except BodyError as broken:
        raise RequestError(400, broken.cause) from None


def _parse_id(path: bytes) -> int:
    """Return the id behind the prefix, in hexadecimal digits of either case."""
    text = path.removeprefix(PREFIX).removeprefix(b"/")
    if not text:
        raise RequestError(405, b"Method Not Allowed\n")
    try:
        return parse_uint(text.decode("latin-1"), 16)
    except ValueError:
        raise RequestError(404, b"No such member: %b" % text) from None


def _media_type(content_type: bytes) -> bytes:
    """Return the media type as it is compared: only one with parameters is put right first."""
    name, semicolon, _ = content_type.partition(b";")
    if not semicolon:
        return content_type
    # One by one, and to one: Go's lower case knows neither context nor expansion.
    lower = "".join(char.lower()[0] for char in gojson_reader.decode(name))
    return lower.strip().encode()


def _parse_peer_urls(body: bytes) -> tuple[str, ...]:
    listed = StringList(_FIELD)
    try:
        for name, field in fields_of(gojson_reader.parse(body), _TARGET):
            if name == "peerurls":
                listed.assign(field)
        texts = listed.value()
        if not texts:
            raise RequestError(400, b"no valid URLs given")
        return parse_urls(texts)
    except (JsonError, UrlError) as error:
        raise RequestError(400, str(error).encode()) from error
