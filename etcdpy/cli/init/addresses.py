"""The addresses of machines, as `etcdpy init` accepts them."""

import ipaddress
import re
from collections.abc import Sequence
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.addresses import is_ip, join_host_port
from etcdpy.base.go.gotext import go_value

CLIENT_PORT = "2379"
PEER_PORT = "2380"
METRICS_PORT = "2381"

#: A last label that begins with a digit is a mistyped IPv4 address.
_HOST_NAME: Final = re.compile(
    r"(?=.{,253}$)([a-z0-9]([a-z0-9-]{,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{,61}[a-z0-9])?"
)


def parse_addresses(words: Sequence[str]) -> list[str]:
    """Return each address in its one spelling. Raises: ConfigError if it is invalid or repeated."""
    addresses = [_parse(word) for word in words]
    for word, address in zip(words, addresses, strict=True):
        if addresses.count(address) > 1:
            raise ConfigError(f"the address {word} is repeated; each machine needs its own")
    return addresses


def _parse(word: str) -> str:
    text = word[1:-1] if word.startswith("[") and word.endswith("]") else word
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        if _HOST_NAME.fullmatch(name := word.lower().removesuffix(".")):
            return name
        raise ConfigError(
            f"{go_value(word)} is not an IP address or a host name; separate the addresses by"
            " spaces, and give them without a scheme, a user or a port"
        ) from None
    address = getattr(address, "ipv4_mapped", None) or address
    if address.is_unspecified or address.is_multicast or "%" in text:
        raise ConfigError(f"{word} is not an address at which other machines can reach a member")
    return str(address)


def is_loopback(address: str) -> bool:
    """Return whether only its own machine can reach an address."""
    return address == "localhost" or (is_ip(address) and ipaddress.ip_address(address).is_loopback)


def url_of(address: str, port: str, scheme: str = "https") -> str:
    """Return the URL of a port of a machine."""
    return f"{scheme}://{join_host_port(address, port)}"
