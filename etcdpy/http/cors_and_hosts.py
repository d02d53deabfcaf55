"""Access control for browsers: the allowed CORS origins and the host whitelist.

Both are checked before routing. The origin only determines the CORS headers; the request is served
either way. A request whose Host is not on the whitelist is rejected, which prevents DNS rebinding
attacks. The host is not checked over TLS, where the certificate already identifies the server.

Source: spec/v2/config.md sections 6 and 7.
"""

import logging
from collections.abc import Iterable

from etcdpy.base.go.addresses import split_host_port
from etcdpy.base.go.gotext import go_quote
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response

log = logging.getLogger("etcdpy.embed")

ANY = "*"

_MISDIRECTED = """
etcd received your request, but the Host header was unrecognized.

To fix this, choose one of the following options:
- Enable TLS, then any HTTPS request will be allowed.
- Add the hostname you want to use to the whitelist in settings.
  - e.g. etcd --host-whitelist %s

This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).

"""


class AccessPolicy:
    """The allowed origins and host names. A list that contains `*` allows everything."""

    def __init__(self, origins: Iterable[str] = (ANY,), hosts: Iterable[str] = (ANY,)) -> None:
        """`origins` are URLs without a path and `hosts` are names without a port, as configured."""
        listed = frozenset(origins)
        names = frozenset(hosts)
        self._headers: dict[str, bytes] | None = None
        if ANY not in listed:
            self._headers = {origin: wire.cors_lines(origin) for origin in listed}
        self._hosts = None if ANY in names else names

    def cors_for(self, origin: str) -> bytes:
        """Return the CORS header lines for `origin`, or no bytes if it is not allowed."""
        return wire.CORS if self._headers is None else self._headers.get(origin, b"")

    def find_rejection(self, host: str) -> Response | None:
        """Return the error response if `host` is not on the whitelist, otherwise None."""
        if self._hosts is None or _name_of(host) in self._hosts:
            return None
        quoted = go_quote(_name_of(host))
        log.warning("rejecting HTTP request from %s to prevent DNS rebinding attacks", quoted)
        body = (_MISDIRECTED % quoted).encode("utf-8", "surrogateescape")
        return Response(421, wire.TEXT_TYPE + wire.NOSNIFF, body, is_bare=True)


def _name_of(host: str) -> str:
    try:
        return split_host_port(host).host
    except ValueError:
        return host


def make_access(origins: Iterable[str], hosts: Iterable[str]) -> AccessPolicy | None:
    """Return the policy for these settings, or None if both allow everything."""
    origins = tuple(origins)
    hosts = tuple(hosts)
    return None if ANY in origins and ANY in hosts else AccessPolicy(origins, hosts)
