"""The client with which a member reaches others: TCP and unix sockets, with TLS and without.

Both the transport and a member that has not joined yet ask peers.  A peer URL `unix://NAME:PORT`
means the socket file `NAME:PORT`; aiohttp has one path for all requests to unix sockets and no TLS
there, so it is given sockets of ours, which connect to the file that the address names.
Source: spec/v2/tls.md section 4, spec/v2/config.md section 5.
"""

import asyncio
import socket
from typing import Any, Self

from etcdpy.base.libraries import aiohttp, yarl
from etcdpy.base.urls import TLS_SCHEMES
from etcdpy.tls.contexts import ClientTls


class TooLongError(ValueError):
    """An answer is longer than what is believed of a stranger."""


def open_session(
    connect_s: float | None, *, is_unix: bool = False, source_address: str = ""
) -> "aiohttp.ClientSession":
    """Return a client that keeps nothing: no connection, no cookie, no bound on a whole request.

    `connect_s` bounds what it takes to connect.  TCP sockets are bound to `source_address`.
    """
    options: dict[str, Any] = {}
    if is_unix:
        options = {"resolver": _FileNames(), "use_dns_cache": False, "socket_factory": _FileSocket}
    elif source_address:
        options = {"local_addr": (source_address, 0)}
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, force_close=True, **options),
        cookie_jar=aiohttp.DummyCookieJar(),
        timeout=aiohttp.ClientTimeout(total=None, sock_connect=connect_s),
        auto_decompress=False,
    )


async def read_body(response: "aiohttp.ClientResponse", bytes_max: int) -> bytes:
    """Return all of a body, in however many pieces it comes.

    Raises: TooLongError; aiohttp.ClientError.
    """
    body = bytearray()
    async for piece in response.content.iter_any():
        body += piece
        if len(body) > bytes_max:
            raise TooLongError(f"it answers more than {bytes_max} bytes")
    return bytes(body)


class PeerClient:
    """Sends requests to peers, each over a connection of its own; to be closed."""

    def __init__(self, tls: ClientTls | None, connect_s: float | None = None) -> None:
        self._tls = tls or ClientTls()
        self._connect_s = connect_s
        self._sessions: dict[bool, aiohttp.ClientSession] = {}  # by whether it is for unix sockets

    async def request(self, method: str, url: str, **options: Any) -> "aiohttp.ClientResponse":
        """Return the answer of a peer, which is to be closed; `options` are aiohttp's.

        Raises: TlsError for files that can't be used, and what aiohttp raises.
        """
        scheme, _, rest = url.partition("://")
        is_tls, is_unix = scheme in TLS_SCHEMES, scheme.startswith("unix")
        if is_unix not in self._sessions:
            self._sessions[is_unix] = open_session(
                self._connect_s, is_unix=is_unix, source_address=self._tls.source_address
            )
        if is_unix:
            url = f"{'https' if is_tls else 'http'}://{rest}"
        return await self._sessions[is_unix].request(
            method,
            yarl.URL(url, encoded=is_unix),  # a socket's name keeps its capitals
            allow_redirects=False,
            ssl=self._tls.context() if is_tls else True,
            server_hostname=self._tls.server_name,
            **options,
        )

    async def find(self, url: str, timeout_s: float, bytes_max: int) -> bytes | None:
        """Return what a peer answers; None if that takes longer or is more."""
        try:
            async with asyncio.timeout(timeout_s), await self.request("GET", url) as response:
                return await read_body(response, bytes_max)
        except (aiohttp.ClientError, OSError, ValueError):
            return None

    async def close(self) -> None:
        """Close what is left open."""
        for session in self._sessions.values():
            await session.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class _FileNames:
    """An `AbstractResolver` in all but its base, which leaves the names of files as they are."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[dict[str, Any]]:
        """Return the one address of a socket's file."""
        address = {"hostname": host, "host": host, "port": port, "family": family}
        return [address | {"proto": 0, "flags": 0}]

    async def close(self) -> None:
        """Do nothing: nothing is open."""


class _FileSocket(socket.socket):
    """A unix socket that connects to its file, whatever address it is given."""

    def __init__(self, resolved: "aiohttp.AddrInfoType") -> None:
        super().__init__(socket.AF_UNIX, socket.SOCK_STREAM)
        self._path = "{}:{}".format(*resolved[4])

    def connect(self, address: Any) -> None:
        """Connect to the file."""
        super().connect(self._path)
