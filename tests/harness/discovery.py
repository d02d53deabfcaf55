"""Members that find their peers through a discovery URL or DNS SRV records."""

from pathlib import Path

from tests.harness.dns import NameServer
from tests.harness.process import Kind, Member

DOMAIN = "ex.test"


class DiscoveryMember(Member):
    """A member that discovers its peers. With `names`, it uses only that DNS server."""

    def __init__(
        self,
        kind: Kind,
        directory: Path,
        *options: str,
        name: str,
        names: NameServer | None = None,
        scheme: str = "http",
        trusted: Path | None = None,
    ) -> None:
        """`trusted` is a CA file that replaces the system's trust store for this member."""
        self._names = names
        self._scheme = scheme
        self._trusted = trusted
        super().__init__(kind, directory, *options, name=name)
        if names is not None and kind is Kind.ETCDPY:
            self.resolv_conf = names.resolv_conf

    @property
    def host(self) -> str:
        """This member's host name."""
        return f"{self.name}.{DOMAIN}" if self._names else "127.0.0.1"

    @property
    def peer_url(self) -> str:
        return f"{self._scheme}://127.0.0.1:{self.peer_port}"

    @property
    def advertised_peer_url(self) -> str:
        return f"{self._scheme}://{self.host}:{self.peer_port}"

    @property
    def initial_cluster(self) -> str:
        """Empty, because discovery provides it."""
        return ""

    def arguments(self) -> list[str]:
        """Return the whole command line."""
        command = super().arguments()
        if self._names is None or self.resolv_conf is not None:
            return command
        return self._names.private(*command)

    def environment(self) -> dict[str, str]:
        """Return the environment of the process."""
        environment = super().environment()
        if self._trusted is not None:
            environment["SSL_CERT_FILE"] = str(self._trusted)
        return environment
