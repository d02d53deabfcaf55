"""DNS SRV discovery of endpoints, for the gateway and the gRPC proxy.

By default, an endpoint is used only if it serves TLS with a certificate for the discovery domain.
Source: spec/v2/cluster.md section 10.
"""

import asyncio
import logging
import ssl
from typing import Any

from etcdpy.base import logs, srv
from etcdpy.base.dialing import dial
from etcdpy.base.errors import ConfigError
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.os_errors import describe_dial
from etcdpy.base.srv import NameLookupError, Record
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.http.tls.settings import TlsError, TlsSettings
from etcdpy.http.tls.verification import describe_handshake_error

log = logging.getLogger("etcdpy.etcdmain")

#: Time limit for validating one endpoint, as in etcd.
VALIDATION_TIMEOUT_S = 5.0
_SERVICE = "etcd-client"


class StartError(ConfigError):
    """A gateway failed to start. As in etcd, some messages go to stdout and one has no newline."""

    def __init__(self, text: str, *, is_on_stdout: bool = True, end: str = "\n") -> None:
        super().__init__(text)
        self.is_on_stdout = is_on_stdout
        self.end = end


async def discover_endpoints(
    domain: str, service_name: str, trusted_ca_file: str, *, is_insecure: bool
) -> dict[str, Record]:
    """Return the SRV records of a domain's valid endpoints, keyed by URL.

    Validation is skipped if `is_insecure` is true.
    Raises: StartError if the domain has no records.
    """
    records = await _lookup_urls(domain, service_name)
    fields: dict[str, Any] = {"srv_server": domain, "endpoints": [*records]}
    log.info("discovered cluster from SRV", extra=logs.fields(**fields))
    if is_insecure:
        return records
    log.info("validating discovered SRV endpoints", extra=logs.fields(**fields))
    try:
        tls = ClientTls(TlsSettings(trusted_ca_file=trusted_ca_file, server_name=domain))
        tls.check()
        validations = [_validate(url, record, tls) for url, record in records.items()]
        problems = await asyncio.gather(*validations)
    except TlsError as error:
        problems = [str(error)] * len(records)
    valid = {
        url: records[url] for url, problem in zip(records, problems, strict=True) if not problem
    }
    fields = {"srv_server": domain, "endpoints": [*valid]}
    distinct_problems = dict.fromkeys(problem for problem in problems if problem)
    reasons = ",".join(distinct_problems)
    if reasons:
        extra = logs.fields(**fields, error=reasons)
        log.warning("failed to validate discovered endpoints", extra=extra)
    else:
        log.info("using validated discovered SRV endpoints", extra=logs.fields(**fields))
    return valid


async def _lookup_urls(domain: str, service_name: str) -> dict[str, Record]:
    """Return the domain's SRV records, keyed by URL. Raises: StartError."""
    records: dict[str, Record] = {}
    errors = []
    for is_tls in (True, False):
        service = srv.service_of(_SERVICE, service_name, is_tls=is_tls)
        scheme = "https" if is_tls else "http"
        try:
            for record in await srv.lookup_srv(service, domain):
                records[f"{scheme}://{record.address}"] = record
        except NameLookupError as error:
            errors.append(str(error))
    if len(errors) == 2:  # both lookups have failed
        text = f"dns lookup errors: {errors[0]} and {errors[1]}"
        raise StartError(text, is_on_stdout=False)
    return records


async def _validate(url: str, record: Record, tls: ClientTls) -> str:
    """Return why an endpoint is invalid, or "" if its TLS certificate is valid for the domain."""
    if not url.startswith("https://"):
        return f"{go_quote(url)} is insecure"
    try:
        async with asyncio.timeout(VALIDATION_TIMEOUT_S):
            transport, _ = await dial(
                asyncio.Protocol,
                record.host,
                record.port,
                ssl=tls.context(),
                server_hostname=tls.server_name,
            )
    except OSError as error:
        # The `errno` of an SSLError is a TLS code, not an error of the operating system.
        if error.errno and not isinstance(error, ssl.SSLError):
            reason = describe_dial(record.address, error)
        else:
            reason = describe_handshake_error(error)
        return f"{go_quote(url)} failed to dial ({reason})"
    transport.abort()
    return ""
