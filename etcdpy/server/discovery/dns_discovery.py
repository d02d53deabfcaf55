"""`--discovery-srv`: finds the initial members in the SRV records of a DNS domain.

SRV records contain hosts but no member names. A record that resolves to one of this member's peer
URLs gets its name, and the others are numbered. Both `etcd-server-ssl` (https) and `etcd-server`
(http) records are used. etcd 3.4 queries both but, contrary to its documentation, drops the latter.

Source: spec/v2/cluster.md section 4.2.
"""

import logging
from collections.abc import Sequence
from itertools import count

from etcdpy.base import logs, srv
from etcdpy.base.errors import ConfigError
from etcdpy.base.go.addresses import join_host_port, split_host_port
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.urls import UrlError, parse_initial_cluster, parse_url
from etcdpy.base.logs import NOTICE
from etcdpy.base.srv import NameLookupError

log = logging.getLogger("etcdpy.embed")

_SERVICE = "etcd-server"


async def discover_initial_members(
    domain: str, service_name: str, name: str, peer_urls: Sequence[str], *, is_member: bool = True
) -> dict[str, tuple[str, ...]]:
    """Return the initial members' peer URLs by name.

    `name` and `peer_urls` describe this process, which must be listed in the records if
    `is_member`.

    Raises: ConfigError.
    """
    try:
        entries = await _resolve_entries(domain, service_name, name, peer_urls)
        initial_members = parse_initial_cluster(",".join(entries))
    except (NameLookupError, UrlError) as error:
        extra = logs.fields("failed to resolve during SRV discovery", error=str(error))
        log.error("couldn't resolve during SRV discovery (%s)", error, extra=extra)
        raise ConfigError(f"error setting up initial cluster: {error}") from error
    for entry in entries:
        extra = logs.fields("got bootstrap from DNS for etcd-server", node=entry)
        log.log(NOTICE, "got bootstrap from DNS for etcd-server at %s", entry, extra=extra)
    if is_member and name not in initial_members:
        raise ConfigError(
            "error setting up initial cluster:"
            f" cannot find local etcd member {go_quote(name)} in SRV records"
        )
    return initial_members


async def _resolve_entries(
    domain: str, service_name: str, name: str, peer_urls: Sequence[str]
) -> list[str]:
    """Return `name=url` for each record whose target resolves.

    Raises: NameLookupError if there is no such record, or if our own hosts do not resolve.
    """
    own_urls: dict[str, str] = {}  # by resolved address
    for peer_url in peer_urls:
        host, port = split_host_port(parse_url(peer_url).host)
        own_urls[await _address_of(host, port)] = peer_url
    numbers = count()
    entries: list[str] = []
    lookup_errors: dict[str, str] = {}  # by service
    record_errors: dict[str, str] = {}  # by service, for its last invalid record
    for scheme in ("https", "http"):
        service = srv.service_of(_SERVICE, service_name, is_tls=scheme == "https")
        try:
            records = await srv.lookup_srv(service, domain)
        except NameLookupError as error:
            lookup_errors[service] = str(error)
            continue
        for record in records:
            url = f"{scheme}://{join_host_port(record.host, record.port)}"
            try:
                own = own_urls.get(await _address_of(record.target, record.port))
                if own and parse_url(own).scheme != scheme:
                    raise NameLookupError(
                        f"bootstrap at {url} from DNS for {service} has scheme mismatch with"
                        f" expected peer {own}"
                    )
                entries.append(f"{name if own else next(numbers)}={url}")
            except NameLookupError as error:
                record_errors[service] = str(error)
    # Prefer an invalid record's error: a domain may rightly have no records for one scheme.
    faults = record_errors or lookup_errors
    if not entries and faults:
        service, reason = next(iter(faults.items()))
        raise NameLookupError(f"error querying DNS SRV records for _{service} {reason}")
    return entries


async def _address_of(host: str, port: int | str) -> str:
    """Return the first address of a host, with the port. Raises: NameLookupError."""
    addresses = await srv.lookup_host(host)
    return f"{addresses[0]} {port}"
