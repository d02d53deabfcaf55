"""Gateway startup: turn the command-line settings into endpoints and a listener.

All startup checks are here. Their order, their messages and the choice of stdout or stderr match
etcd.
Source: spec/v2/cluster.md section 10.
"""

import socket
from collections.abc import Sequence
from dataclasses import dataclass

from etcdpy.base import srv
from etcdpy.base.errors import ConfigError
from etcdpy.base.go.addresses import PORT_MAX, HostPort, join_host_port, split_host_port
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.urls import UrlError, split_url
from etcdpy.base.srv import NameLookupError, Record
from etcdpy.http.sockets.acceptor import Listener
from etcdpy.http.sockets.listeners import listen_tcp
from etcdpy.server.proxy.domain import StartError, discover_endpoints


@dataclass(frozen=True, slots=True)
class Settings:
    """The gateway's command-line settings."""

    listen_addr: str = "127.0.0.1:23790"
    endpoints: tuple[str, ...] = ("127.0.0.1:2379",)
    discovery_srv: str = ""
    discovery_srv_name: str = ""
    insecure_discovery: bool = False
    trusted_ca_file: str = ""
    retry_delay_s: float = 60.0


async def resolve_endpoints_and_listen(settings: Settings) -> tuple[list[Record], Listener]:
    """Return the endpoints to forward connections to, and the listener that accepts them.

    Raises: StartError.
    """
    records: list[Record] = []
    if settings.discovery_srv:
        discovered = await discover_endpoints(
            settings.discovery_srv,
            settings.discovery_srv_name,
            settings.trusted_ca_file,
            is_insecure=settings.insecure_discovery,
        )
        records = [*discovered.values()]
    records = records or [_parse_endpoint(text) for text in settings.endpoints]
    try:
        listen = split_host_port(settings.listen_addr)
    except ValueError as error:
        text = f"failed to validate listen address: {settings.listen_addr}"
        raise StartError(text) from error
    listen_ips = await _resolve(listen.host, "listen")
    for record in records:
        await _check_no_loop(record, listen, listen_ips, settings.listen_addr)
    if not records:
        raise StartError("no endpoints found")
    return records, _open_listener(listen, listen_ips)


def _parse_endpoint(text: str) -> Record:
    """Parse an endpoint, ignoring its scheme. Raises: StartError."""
    try:
        url, _ = split_url(text)
        host_port = url.host or text
    except UrlError:
        host_port = text
    try:
        host, port = split_host_port(host_port)
        if not port.isascii() or not port.isdigit() or not 0 < int(port) <= PORT_MAX:
            raise ValueError(f"invalid port: {port}")
    except ValueError as error:
        raise StartError(f"error parsing endpoint {go_quote(host_port)}", end="") from error
    return Record(host, int(port))


async def _resolve(host: str, what: str) -> list[str]:
    try:
        return await srv.lookup_host(host)
    except NameLookupError as error:
        raise StartError(f"failed to resolve {what} host: {host}") from error


async def _check_no_loop(
    record: Record, listen: HostPort, listen_ips: Sequence[str], shown: str
) -> None:
    """Raise StartError if an endpoint resolves to the gateway's own listen address."""
    addresses = await _resolve(record.target, "endpoint")
    if str(record.port) != listen.port:
        return
    for address in addresses:
        if address in listen_ips:
            raise StartError(
                f"SRV or endpoint ({record.address}->{address}:{record.port})"
                f" should not resolve to the gateway listen addr ({shown})"
            )


def _open_listener(listen: HostPort, listen_ips: Sequence[str]) -> Listener:
    """Raises: StartError."""
    if not listen.port.isascii() or not listen.port.isdigit():
        try:
            port = socket.getservbyname(listen.port, "tcp") if listen.port else 0
        except OSError as error:
            text = f"listen tcp: lookup tcp/{listen.port}: unknown port"
            raise StartError(text, is_on_stdout=False) from error
    else:
        port = int(listen.port)
    try:
        return Listener(listen_tcp(join_host_port(listen_ips[0], port)))
    except ConfigError as error:
        raise StartError(str(error), is_on_stdout=False) from error
