"""Creates the users of a test server in the v2 API, for which the Python client has no calls."""

import json
import ssl
from base64 import b64encode
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPSConnection
from typing import Any
from urllib.parse import quote, urlsplit

from etcdpy.client.admin.auth_calls import Access


class V2Users:
    """Manages one member's v2 users, while v2 has no authentication or `login` is root's."""

    def __init__(
        self, url: str, tls_options: Mapping[str, Any], login: str, hosts: Sequence[str]
    ) -> None:
        """`hosts` is the member's `host_whitelist`, which need not have the host of `url`."""
        self._address = urlsplit(url).netloc
        self._headers = {"Authorization": "Basic " + b64encode(login.encode()).decode()}
        if hosts and "*" not in hosts:
            self._headers["Host"] = hosts[0]
        self._tls: ssl.SSLContext | None = None
        if tls_options:
            self._tls = ssl.create_default_context(cafile=tls_options["ca_file"])
            if "cert_file" in tls_options:
                self._tls.load_cert_chain(tls_options["cert_file"], tls_options["key_file"])

    def add(self, name: str, password: str, access_by_prefix: Mapping[str, Access] | None) -> None:
        """Add a user, and a role unless `access_by_prefix` is None, as it is for root."""
        if not password or "/" in name or name in (".", ".."):  # v2 cannot have such a user
            return
        roles = []
        if access_by_prefix is not None:
            # Without the suffix, a user `guest` would give its access to clients without a login.
            role = f"{name}-user"
            keys = {kind: _patterns_for(kind, access_by_prefix) for kind in ("read", "write")}
            self._put(f"roles/{role}", {"role": role, "permissions": {"kv": keys}})
            roles.append(role)
        self._put(f"users/{name}", {"user": name, "password": password, "roles": roles})

    def enable(self) -> None:
        """Enable v2's authentication."""
        self._put("enable", None)

    def catch_up(self) -> None:
        """Wait until the member knows the users that another member has added."""
        self._send("GET", "/health", None)  # which makes a linearizable read

    def _put(self, path: str, document: object) -> None:
        self._send("PUT", f"/v2/auth/{quote(path)}", json.dumps(document).encode())

    def _send(self, method: str, target: str, body: bytes | None) -> None:
        """Raises: ValueError if the member rejects the request."""
        if self._tls is None:
            connection = HTTPConnection(self._address)
        else:
            connection = HTTPSConnection(self._address, context=self._tls)
        with closing(connection):
            connection.request(method, target, body, self._headers)
            response = connection.getresponse()
            text = response.read().decode().strip()
        if response.status not in (200, 201):
            raise ValueError(f"cannot create the v2 users: {method} {target} gave {text}")


def _patterns_for(kind: str, access_by_prefix: Mapping[str, Access]) -> list[str]:
    """Return v2's patterns for the prefixes that allow `kind`, which is "read" or "write"."""
    patterns = set[str]()
    for prefix, access in access_by_prefix.items():
        if kind in access:
            with suppress(UnicodeDecodeError):  # a v2 pattern is text
                text = prefix if isinstance(prefix, str) else str(prefix, "utf-8")
                patterns.add(f"/{text.removeprefix('/')}*")  # every v2 key begins with a slash
    return sorted(patterns)
