"""A gRPC proxy process that serves TLS."""

import ssl

from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.proxy import GrpcProxy


class SecureProxy(GrpcProxy):
    """A proxy that serves TLS. `connect` presents the client certificate in `tls`."""

    tls: ssl.SSLContext

    @property
    def client_url(self) -> str:
        return f"https://{self.address}"

    def connect(self, *, deadline_s: float = DEADLINE_S) -> Connection:
        return Connection(self.client_url, deadline_s, self.tls)
