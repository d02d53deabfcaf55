"""The client with which a member registers itself: keys of any v2 server, asked as etcd asks.

How a question failed decides whether it is worth another try: a server that is not reached or
answers 5xx is `UnavailableError`, all else that is no answer is final.  Texts are those of etcd's
client, which its log shows.
Source: spec/v2/cluster.md section 4.1.
"""

import asyncio
import json
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, TypeVar

from etcdpy.base import srv
from etcdpy.base.addresses import join_host_port
from etcdpy.base.libraries import aiohttp, yarl
from etcdpy.base.os_errors import describe_dial
from etcdpy.base.srv import NameLookupError
from etcdpy.peers.client import TooLongError, open_session, read_body
from etcdpy.tls.verification import describe_handshake_error

#: How long a question may take that is not a wait, and how long connecting; etcd's numbers.
REQUEST_TIMEOUT_S = 5.0
CONNECT_S = 30.0
REDIRECTS_MAX = 10
#: A registry of a cluster has a line for each of its members: this bounds a stranger.
RESPONSE_BYTES_MAX = 4 << 20

_PHRASES = {status.value: status.phrase for status in HTTPStatus}
_SUCCESSES = (200, 201)
_NO_LEADER = (500, 503)

_T = TypeVar("_T", str, int)


class RegistryError(Exception):
    """A question has no answer that could be used."""


class UnavailableError(RegistryError):
    """The server could not be reached or cannot answer now: worth another try."""


class InvalidResponseError(RegistryError):
    """What answers is no v2 server."""

    def __init__(self) -> None:
        super().__init__(
            "client: response is invalid json."
            " The endpoint is probably not valid etcd cluster endpoint."
        )


class RegistryApiError(RegistryError):
    """An error of the API."""

    def __init__(self, code: int, message: str, cause: str, index: int) -> None:
        super().__init__(f"{code}: {message} ({cause}) [{index}]")
        self.code = code


@dataclass(frozen=True, slots=True)
class Node:
    """One node of an answer, and the index of the server when it was given."""

    key: str
    value: str
    created_index: int
    modified_index: int
    children: tuple["Node", ...] = ()
    index: int = 0

    @property
    def name(self) -> str:
        """The last part of the key."""
        return self.key.rstrip("/").rpartition("/")[2]


@dataclass
class Registry:
    """The keys of one server, whose paths are those of the URL."""

    session: "aiohttp.ClientSession"
    base: "yarl.URL"  # the server
    proxy: "yarl.URL | None"  # through which it is asked

    async def get(self, path: str) -> Node:
        """Return a node.  Raises: RegistryError."""
        return await self._ask(path, "quorum=false&recursive=false&sorted=false")

    async def create(self, path: str, value: str) -> Node:
        """Create a key, which must not be there.  Raises: RegistryError; it is not tried again."""
        return await self._ask(path, "prevExist=false", value)

    async def wait(self, path: str, index: int, *, is_recursive: bool) -> Node:
        """Return what happens at a path from `index` on; there is no bound in time.

        Raises: RegistryError.
        """
        query = f"recursive={str(is_recursive).lower()}&wait=true&waitIndex={index}"
        while True:
            node = await self._send(path, query, None)
            if node is not None:  # else the server has ended the wait
                return node

    async def _ask(self, path: str, query: str, value: str | None = None) -> Node:
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                node = await self._send(path, query, value)
        except TimeoutError as error:
            raise RegistryError("context deadline exceeded") from error
        if node is None:
            raise RegistryError("client: response body is empty")
        return node

    async def _send(self, path: str, query: str, value: str | None) -> Node | None:
        """Get, or put a `value`, following redirects.  Raises: RegistryError."""
        target = self.base.with_path(path).update_query(query)
        member = f"client: etcd member {str(self.base).removesuffix('/')}"
        for _ in range(REDIRECTS_MAX + 1):
            response, body = await self._send_once(target, value)
            if response.status in _NO_LEADER:
                raise UnavailableError(f"{member} has no leader")
            if response.status >= 500:
                phrase = _PHRASES.get(response.status, "")
                raise UnavailableError(f"{member} returns server error [{phrase}]")
            if response.status // 100 != 3:
                return _read(response, body)
            target = _redirected(response.headers.get("Location", ""))
        raise UnavailableError("client: too many redirects")

    async def _send_once(
        self, target: "yarl.URL", value: str | None
    ) -> tuple["aiohttp.ClientResponse", bytes]:
        method, form = ("GET", None) if value is None else ("PUT", {"value": value})
        try:
            async with self.session.request(
                method, target, data=form, proxy=self.proxy, allow_redirects=False
            ) as response:
                return response, await read_body(response, RESPONSE_BYTES_MAX)
        except TooLongError as error:
            raise RegistryError(str(error)) from error
        except aiohttp.ServerDisconnectedError as error:
            raise UnavailableError("EOF") from error
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise UnavailableError(await _words(error, self.proxy or target)) from error


@asynccontextmanager
async def open_registry(base: "yarl.URL", proxy: "yarl.URL | None") -> AsyncIterator[Registry]:
    """Yield the client of a server."""
    async with open_session(CONNECT_S) as session:
        yield Registry(session, base, proxy)


def _read(response: "aiohttp.ClientResponse", body: bytes) -> Node | None:
    """Return the node of an answer, None if it is empty.  Raises: RegistryError."""
    if response.status in _SUCCESSES and not body:
        return None
    try:
        content = json.loads(body)
        if response.status not in _SUCCESSES:
            raise _refusal_of(content)
        index = int(response.headers.get("X-Etcd-Index") or 0)
        return _node_of(content["node"], index)
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise InvalidResponseError from error


def _redirected(location: str) -> "yarl.URL":
    if not location:
        raise UnavailableError("client: location header not set")
    try:
        target = yarl.URL(location)
    except ValueError as error:
        raise UnavailableError(f"client: location header not valid URL: {location}") from error
    if not target.host:
        raise UnavailableError(f'unsupported protocol scheme "{target.scheme}"')
    return target


def _refusal_of(content: Any) -> RegistryApiError:
    return RegistryApiError(
        _field(content, "errorCode", 0),
        _field(content, "message", ""),
        _field(content, "cause", ""),
        _field(content, "index", 0),
    )


def _node_of(fields: Any, index: int = 0) -> Node:
    return Node(
        _field(fields, "key", ""),
        _field(fields, "value", ""),
        _field(fields, "createdIndex", 0),
        _field(fields, "modifiedIndex", 0),
        tuple(map(_node_of, fields.get("nodes") or ())),
        index,
    )


def _field(fields: Any, name: str, absent: _T) -> _T:
    """Return a text or a number of an object, as `absent` is one.  Raises: TypeError."""
    value = fields.get(name, absent) if isinstance(fields, dict) else None
    if type(value) is not type(absent) or (isinstance(value, int) and value < 0):
        raise TypeError(name)
    return value


async def _words(error: Exception, target: "yarl.URL") -> str:
    """Return why a server was not reached, in Go's words where there are some."""
    is_of_proxy = isinstance(error, aiohttp.ClientProxyConnectionError)
    prefix = "proxyconnect tcp: " if is_of_proxy else ""
    if isinstance(error, aiohttp.ServerTimeoutError):
        return f"{prefix}dial tcp {target.host}:{target.port}: i/o timeout"
    if isinstance(error, aiohttp.ClientSSLError):  # its errno is OpenSSL's, not the system's
        return describe_handshake_error(error.os_error)
    if isinstance(error, aiohttp.ClientConnectorError):
        cause = error.os_error
        if isinstance(cause, socket.gaierror):
            try:
                await srv.find_addresses(target.host or "")
            except NameLookupError as refusal:
                return f"{prefix}dial tcp: {refusal}"
        elif cause.errno:
            return prefix + describe_dial(join_host_port(error.host, str(error.port)), cause)
    if isinstance(error, ConnectionError | aiohttp.ClientPayloadError):
        return "unexpected EOF"
    return str(error) or type(error).__name__
