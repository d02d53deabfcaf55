"""Lookups and outgoing TCP connections on an event loop, with the rules of `base.lookups`."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from etcdpy.base.lazy import ssl
from etcdpy.base.lookups import Lookup, address_of, start_lookup
from etcdpy.base.loops import running_loop
from etcdpy.base.system.tcp_options import detect_vanished_server

_P = TypeVar("_P", bound=asyncio.BaseProtocol)


async def wait_for_lookup(lookup: Lookup) -> list[str]:
    """Return the result of a lookup. Raises: socket.gaierror."""
    if not lookup.is_done:
        loop = running_loop()
        done = asyncio.Event()

        def wake() -> None:
            with suppress(RuntimeError):  # the loop has been closed
                loop.call_soon_threadsafe(done.set)

        lookup.notify(wake)
        try:
            await done.wait()
        finally:
            lookup.forget(wake)
    return lookup.result()


async def resolve(host: str) -> list[str]:
    """Return the IP addresses of a host, with zones as numbers. Raises: socket.gaierror."""
    targets = [address_of(ip, 0).target for ip in await wait_for_lookup(start_lookup(host))]
    addresses: list[str] = []
    for ip, _port, *ipv6_fields in targets:
        scope_id = ipv6_fields[-1] if ipv6_fields else 0
        addresses.append(f"{ip}%{scope_id}" if scope_id else ip)
    return addresses


async def dial(
    make_protocol: Callable[[], _P], host: str, port: int, **options: Any
) -> tuple[asyncio.Transport, _P]:
    """Like the loop's `create_connection`. With TLS, pass `server_hostname`. Raises: OSError."""

    async def connect(ip: str) -> tuple[asyncio.Transport, _P]:
        loop = running_loop()
        transport, protocol = await loop.create_connection(make_protocol, ip, port, **options)
        if not transport.is_closing() and (sock := transport.get_extra_info("socket")):
            detect_vanished_server(sock)
        return transport, protocol

    *others, last = await resolve(host)
    for ip in others:
        try:
            return await connect(ip)
        except OSError as error:
            # After a failed TLS handshake, the error of the next address would hide the cause.
            if options.get("ssl") and isinstance(error, ssl.SSLError):
                raise
    return await connect(last)
