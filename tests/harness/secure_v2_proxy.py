"""A v2 proxy process that serves TLS."""

import ssl
from collections.abc import Sequence
from pathlib import Path

from tests.harness.client import Connection
from tests.harness.process import Kind, Member
from tests.harness.proxy import Proxy
from tests.harness.secure import UNANSWERED


class SecureProxy(Proxy):
    """A proxy that serves https."""

    def __init__(
        self,
        kind: Kind,
        directory: Path,
        members: Sequence[Member],
        *options: str,
        tls: ssl.SSLContext,
    ) -> None:
        super().__init__(kind, directory, members, *options)
        self.tls = tls

    @property
    def client_url(self) -> str:
        return f"https://127.0.0.1:{self.client_port}"

    def is_ready(self) -> bool:
        try:
            with Connection(self.client_url, 2.0, self.tls) as connection:
                response = connection.request("GET", "/v2/config/local/proxy")
                return response.status == 200 and bool(response.json()["endpoints"])
        except UNANSWERED:
            return False
