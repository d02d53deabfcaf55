"""Settings of discovery through the v3 API, which etcd 3.6 introduced.

Source: spec/v3/flags-and-metrics.md.
"""

from collections.abc import Sequence
from itertools import pairwise

from etcdpy.base.errors import ConfigError
from etcdpy.base.variables import MASK
from etcdpy.server.settings.definitions import CLUSTERING, DURATION, STRING_LIST, Setting

_CLIENT = "discovery-config.client"
#: Flags whose value is or may contain a password.
SECRET_FLAGS = ("discovery-password", "discovery-user")
#: Flags whose URL may have credentials before the host or in a query.
_URL_FLAGS = ("backup-url", "discovery", "discovery-proxy")


def redact(flag: str, value: str) -> str:
    """Return a flag's value for display in the log, masked if it is a secret."""
    has_credentials = flag in _URL_FLAGS and "://" in value and ("@" in value or "?" in value)
    return MASK if flag in SECRET_FLAGS or has_credentials else value


def redact_command_line(words: Sequence[str]) -> list[str]:
    """Return a command line without its passwords."""
    shown = []
    for before, word in pairwise(["", *words]):
        name, equals, value = word.partition("=")
        if before.startswith("-") and before.lstrip("-") in (*SECRET_FLAGS, *_URL_FLAGS):
            shown.append(redact(before.lstrip("-"), word))
        else:
            shown.append(f"{name}={redact(name.lstrip('-'), value)}" if equals else word)
    return shown


class DiscoverySettings:
    """The registry at which the members of a new cluster find each other, and how to reach it."""

    section = CLUSTERING

    discovery_token = Setting(
        "",
        "Name under which the members of a new cluster register at --discovery-endpoints;"
        " replaces --initial-cluster.",
        yaml="discovery-config.token",
    )
    discovery_endpoints = Setting(
        (),
        "Client URLs of the v3 cluster that serves as the discovery registry.",
        STRING_LIST,
        yaml=f"{_CLIENT}.endpoints",
    )
    discovery_dial_timeout = Setting(
        "2s",
        "Timeout for connecting to a discovery endpoint.",
        DURATION,
        allowed="0s means 20s",
        yaml=f"{_CLIENT}.dial-timeout",
    )
    discovery_request_timeout = Setting(
        "5s",
        "Timeout for one request to the discovery registry.",
        DURATION,
        allowed="0s means no timeout",
        yaml=f"{_CLIENT}.request-timeout",
    )
    discovery_keepalive_time = Setting(
        "2s",
        "Idle time after which a discovery endpoint is pinged.",
        DURATION,
        allowed="at least 10s as in gRPC; 0s means never",
        yaml=f"{_CLIENT}.keepalive-time",
    )
    discovery_keepalive_timeout = Setting(
        "6s",
        "Time to wait for the response to a ping before disconnecting from a discovery endpoint.",
        DURATION,
        allowed="0s means 20s",
        yaml=f"{_CLIENT}.keepalive-timeout",
    )
    discovery_cert = Setting(
        "",
        "Path of the client certificate (PEM) for the discovery registry.",
        yaml=f"{_CLIENT}.secure.cert",
    )
    discovery_key = Setting(
        "",
        "Path of the unencrypted private key (PEM) for --discovery-cert.",
        yaml=f"{_CLIENT}.secure.key",
    )
    discovery_cacert = Setting(
        "",
        "Path of the CA bundle (PEM) that verifies the discovery registry; the system CAs if"
        " empty.",
        yaml=f"{_CLIENT}.secure.cacert",
    )
    discovery_insecure_transport = Setting(
        True,
        "Connect without TLS to discovery endpoints that have no scheme, unless another"
        " discovery TLS flag is set.",
        yaml=f"{_CLIENT}.secure.insecure-transport",
    )
    discovery_insecure_skip_tls_verify = Setting(
        False,
        "Do not verify the certificate of the discovery registry.",
        yaml=f"{_CLIENT}.secure.insecure-skip-tls-verify",
    )
    discovery_user = Setting(
        "",
        "User for the discovery registry, as `name` or `name:password`.",
        yaml=f"{_CLIENT}.auth.username",
    )
    discovery_password = Setting(
        "", "Password of --discovery-user.", yaml=f"{_CLIENT}.auth.password"
    )

    def check_discovery(self) -> None:
        """Reject a flag that is set without its required counterpart. Raises: ConfigError."""
        if bool(self.discovery_token) != any(self.discovery_endpoints):
            raise ConfigError("both --discovery-token and --discovery-endpoints must be set")
        if self.discovery_token and self.discovery_password and not self.discovery_user:
            raise ConfigError("--discovery-password requires --discovery-user")

    @property
    def discovery_credentials(self) -> tuple[str, str]:
        """The user name and password for the registry; the name is empty if there is none."""
        if self.discovery_password:
            return self.discovery_user, self.discovery_password
        name, _, password = self.discovery_user.partition(":")
        return name, password
