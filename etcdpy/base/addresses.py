"""Addresses as Go splits them: `host:port`, and a host with colons between brackets."""

import ipaddress
from typing import Final, NamedTuple

PORT_MAX: Final = 65535


class HostPort(NamedTuple):
    """The two halves of `host:port`, without brackets; both may be empty."""

    host: str
    port: str


def split_host_port(text: str) -> HostPort:
    """Split `host:port` or `[host]:port`.  Raises: ValueError where it is neither."""
    host, colon, port = text.rpartition(":")
    if not colon:
        raise ValueError(f"missing port in address {text}")
    if host.startswith("["):
        if not host.endswith("]") or host.count("]") != 1:
            raise ValueError(f"too many colons in address {text}")
        host = host[1:-1]
    elif ":" in host:
        raise ValueError(f"too many colons in address {text}")
    elif "]" in host:
        raise ValueError(f"unexpected ']' in address {text}")
    if "[" in host or "[" in port or "]" in port:
        raise ValueError(f"unexpected bracket in address {text}")
    return HostPort(host, port)


def join_host_port(host: str, port: int | str) -> str:
    """Return `host:port`, or `[host]:port` for a host with colons."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def plain_ip(text: str) -> str:
    """Return an address in its one short form, an IPv4 one without IPv6's clothes.

    Raises: ValueError.
    """
    address = ipaddress.ip_address(text)
    return str(getattr(address, "ipv4_mapped", None) or address)


def is_ip(host: str) -> bool:
    """Tell whether a host is an IP address; to Go one with a zone is none."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return "%" not in host
