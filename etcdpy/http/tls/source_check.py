"""Checks that a peer connects from an address that its certificate names.

Source: spec/v2/tls.md section 4.
"""

import asyncio
import socket
from collections.abc import Sequence
from contextlib import suppress

from etcdpy.base.dialing import resolve, wait_for_lookup, wait_or_reuse
from etcdpy.base.go.addresses import is_ip
from etcdpy.base.go.gotext import go_quote, go_strings
from etcdpy.base.lookups import (
    is_host_name,
    last_addresses,
    last_result,
    read_hosts,
    start_lookup,
    start_query,
)
from etcdpy.base.loops import running_loop
from etcdpy.http.tls.certificates import CertificateNames, describe_host_mismatch, is_peer_name
from etcdpy.http.tls.expiry import read_certificates

#: The timeout for the DNS lookups that match a peer's certificate with its address.
DNS_TIMEOUT_S = 10.0
#: How long a lookup runs alone before the next one starts. This limits the number of threads.
_STAGGER_S = 0.25
#: The timeout for checking this member's own address. It must fit into the timeout of a dial.
_OWN_TIMEOUT_S = 0.75


async def describe_source_mismatch(names: CertificateNames, source: str) -> str:
    """Return etcd's error text if a peer at `source` may not use this certificate.

    Certificates without alternative names may be used from anywhere.
    """
    if names.ips:
        error_text = describe_host_mismatch(names, source)
        if not error_text or not names.hosts:
            return error_text
    if not names.hosts or await _address_matches_hosts(source, names.hosts):
        return ""
    return f"tls: {go_quote(source)} does not match any of DNSNames {go_strings(names.hosts)}"


async def describe_own_mismatch(cert_file: str, source: str, host: str) -> str:
    """Return why the peer at `host` would reject this member's address, or "" if that is unknown.

    `source` is the address that the member dials from, or empty if the system chooses it.
    """
    # Only the leaf is checked, and an unreadable file has none.
    for certificate in read_certificates(cert_file)[:1]:
        names = certificate.names
        with suppress(OSError):  # which includes the timeout
            async with asyncio.timeout(_OWN_TIMEOUT_S):
                sources = [source] if source else find_sources(await resolve(host))
                if sources and all([await describe_source_mismatch(names, ip) for ip in sources]):
                    return (
                        f"this member dials from {' or '.join(sources)}, but its certificate"
                        f" {cert_file} is valid only for {', '.join((*names.ips, *names.hosts))}"
                    )
    return ""


def find_sources(ips: Sequence[str]) -> list[str]:
    """Return the local addresses of the routes to `ips`. This sends no packet."""
    sources = set()
    for ip in ips:
        family = socket.AF_INET6 if ":" in ip else socket.AF_INET
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((ip, 9))  # the port does not matter; 9 is the discard service
            sources.add(str(probe.getsockname()[0]))
    return sorted(sources)


async def _address_matches_hosts(source: str, hosts: Sequence[str]) -> bool:
    """Return whether the address matches one of the host names, by reverse or forward lookup.

    Slow lookups overlap, so one that hangs does not use up the time of the others.
    """
    if await _matches_again(source, hosts):
        return True
    loop = running_loop()
    untried = list(hosts)
    pending = {loop.create_task(_has_name(source, hosts))}
    # `asyncio.timeout` cannot be used, because it needs a task and a handshake runs without one.
    deadline_s = loop.time() + DNS_TIMEOUT_S
    try:
        while pending and (left_s := deadline_s - loop.time()) > 0:
            done, pending = await asyncio.wait(
                pending, timeout=min(_STAGGER_S, left_s), return_when=asyncio.FIRST_COMPLETED
            )
            if any(task.result() for task in done):
                return True
            if untried:
                pending.add(loop.create_task(_has_address(untried.pop(0), source)))
        return False
    finally:
        for task in pending:
            task.cancel()


async def _matches_again(source: str, hosts: Sequence[str]) -> bool:
    """Repeat the lookup that matched the last time, so that a slow resolver fails no dial."""
    with suppress(OSError):
        for host in filter(is_host_name, hosts):
            if source in last_addresses(host):
                return source in await wait_or_reuse(start_lookup(host))
        for query in (_query_first_name, _query_all_names):
            if _has_peer_name(last_result(query, source), hosts):
                return _has_peer_name(await wait_or_reuse(start_query(query, source)), hosts)
    return False


async def _has_address(host: str, source: str) -> bool:
    # A host to dial may also be empty or abbreviated, but such a name certifies no address.
    if is_host_name(host) or is_ip(host):
        with suppress(OSError):
            return source in await wait_for_lookup(start_lookup(host))
    return False


async def _has_name(source: str, hosts: Sequence[str]) -> bool:
    with suppress(OSError):
        for query in (_query_first_name, _query_all_names):
            names = await wait_for_lookup(start_query(query, source))
            if _has_peer_name(names, hosts):
                return True
    return False


def _has_peer_name(names: Sequence[str], hosts: Sequence[str]) -> bool:
    return any(is_host_name(name) and is_peer_name(hosts, name) for name in names)


def _query_first_name(ip: str) -> list[str]:
    """Ask the system's resolver, which knows all sources of names but returns only one name."""
    # `socket.getnameinfo` holds the GIL while it waits, which would stop the whole member.
    return [socket.gethostbyaddr(ip)[0]]


def _query_all_names(ip: str) -> list[str]:
    """Return the names in the hosts file or, if it has none, all PTR records, as Go does."""
    if listed := [name for listed_ip, name in read_hosts() if listed_ip == ip]:
        return listed
    # Few members get here, so dnspython is not preloaded. If it fails to load, the peer retries.
    with suppress(ImportError):
        from dns import exception, resolver  # noqa: PLC0415

        with suppress(exception.DNSException):
            records = resolver.Resolver().resolve_address(ip, lifetime=DNS_TIMEOUT_S)
            return [record.target.to_text() for record in records]
    return []
