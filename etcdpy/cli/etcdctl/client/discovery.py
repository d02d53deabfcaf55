"""`--discovery-srv`: looks up endpoints in a domain's DNS SRV records."""

import sys

from etcdpy.base.libraries import dns_exception, resolver

_SERVICES = (("etcd-client-ssl", "https"), ("etcd-client", "http"))


def find(domain: str, name: str, *, allows_insecure: bool) -> list[str]:
    """Return a domain's endpoints, which may be none. `name` is the suffix of the service name."""
    endpoints = []
    for service, scheme in _SERVICES:
        full = f"_{service}-{name}._tcp.{domain}" if name else f"_{service}._tcp.{domain}"
        try:
            found = resolver.resolve(full, "SRV")
        except dns_exception.DNSException:
            continue
        for record in found:
            url = f"{scheme}://{record.target.to_text(omit_final_dot=True)}:{record.port}"
            if scheme == "http" and not allows_insecure:
                print(f'ignoring discovered insecure endpoint "{url}"', file=sys.stderr)
            else:
                endpoints.append(url)
    return endpoints
