"""What name servers say of a service: its SRV records, and the addresses of hosts.

A member that founds a cluster and a gateway that stands before one both find it so.  The records
are asked for by dnspython, since the standard library has no way to them: it is pure Python,
follows `/etc/resolv.conf` and goes to TCP where a datagram does not do; aiodns would bring a
compiled resolver with rules of its own.  Hosts are left to the system, whose `/etc/hosts` counts
too.  Refusals are in the words of Go's resolver.
Source: spec/v2/cluster.md sections 4.2 and 10; RFC 2782.
"""

import asyncio
import ipaddress
import socket
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from etcdpy.base.addresses import join_host_port
from etcdpy.base.libraries import asyncresolver, exception, resolver

#: For how long one name may be asked for, over all servers and tries.
LOOKUP_S = 10.0
#: Whom Go asks where `/etc/resolv.conf` names nobody.
DEFAULT_SERVER = "127.0.0.1"
DNS_PORT = 53

_NO_SUCH_HOST = "no such host"
_ABSENT = {socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME)}


class NameLookupError(Exception):
    """A name has no answer; the text is Go's."""


@dataclass(frozen=True, slots=True)
class Record:
    """One SRV record; the target is fully qualified, with its last dot."""

    target: str
    port: int
    priority: int = 0
    weight: int = 0

    @property
    def address(self) -> str:
        """Target and port, as the log shows them."""
        return f"{self.target}:{self.port}"

    @property
    def host(self) -> str:
        """The host to dial; the last dot of a full name is not part of it."""
        return self.target.removesuffix(".")


def service_of(base: str, name: str, *, is_tls: bool) -> str:
    """Return the service of a kind of URL: `base`, `-ssl`, and `-name` where there is one."""
    return base + ("-ssl" if is_tls else "") + (f"-{name}" if name else "")


async def find_records(service: str, domain: str) -> list[Record]:
    """Return the records of `_service._tcp.domain`, in the order in which to try them.

    Raises: NameLookupError.
    """
    name = f"_{service}._tcp.{domain}"
    asked = _system_resolver()
    asked.lifetime = LOOKUP_S
    try:
        answer = await asked.resolve(name, "SRV", search=True)
    except (resolver.NXDOMAIN, resolver.NoAnswer) as error:
        raise _refusal(name, asked, _NO_SUCH_HOST) from error
    except exception.Timeout as error:
        raise _refusal(name, asked, "i/o timeout") from error
    except resolver.NoNameservers as error:
        raise _refusal(name, asked, "server misbehaving") from error
    except (exception.DNSException, OSError, UnicodeError) as error:
        raise _refusal(name, asked, str(error) or type(error).__name__) from error
    assert answer.rrset is not None  # else there was no answer
    found: list[Any] = answer.rrset.processing_order()
    return [Record(r.target.to_text(), r.port, r.priority, r.weight) for r in found]


async def find_addresses(host: str) -> list[str]:
    """Return the addresses of a host as the system knows them, IPv4 first.

    Raises: NameLookupError.
    """
    with suppress(ValueError):
        ipaddress.ip_address(host)
        return [host]
    if not host:
        raise _refusal(host, _system_resolver(), _NO_SUCH_HOST)
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(LOOKUP_S):
            # `/etc/hosts` has no names with a last dot.
            name = host.removesuffix(".")
            found = await loop.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except TimeoutError as error:
        raise _refusal(host, _system_resolver(), "i/o timeout") from error
    except socket.gaierror as error:
        reason = _NO_SUCH_HOST if error.errno in _ABSENT else "server misbehaving"
        raise _refusal(host, _system_resolver(), reason) from error
    except (OSError, UnicodeError) as error:
        raise _refusal(host, _system_resolver(), _NO_SUCH_HOST) from error
    addresses = dict.fromkeys(str(address[4][0]) for address in found)
    return sorted(addresses, key=lambda address: ":" in address)


def _system_resolver() -> "asyncresolver.Resolver":
    """Return a resolver as the system's settings have it, read anew each time."""
    try:
        return asyncresolver.Resolver()
    except exception.DNSException:  # no file, or no server in it
        local = asyncresolver.Resolver(configure=False)
        local.nameservers = [DEFAULT_SERVER]
        return local


def _refusal(name: str, asked: "asyncresolver.Resolver", reason: str) -> NameLookupError:
    server = str(asked.nameservers[-1]) if asked.nameservers else DEFAULT_SERVER
    return NameLookupError(f"lookup {name} on {join_host_port(server, DNS_PORT)}: {reason}")
