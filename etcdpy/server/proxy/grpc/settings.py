"""The gRPC proxy's command-line settings, with etcd's defaults and validation.

Source: spec/v3/gateway.md section 6.
"""

from dataclasses import dataclass

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.strconv import INT32_MAX, UINT32_MAX
from etcdpy.base.tls_versions import check_tls_range, check_tls_version


@dataclass(frozen=True, slots=True)
class Settings:
    """One field per flag, named after it. Durations have the suffix `_s`."""

    listen_addr: str = "127.0.0.1:23790"
    metrics_addr: str = ""
    data_dir: str = "default.proxy"
    debug: bool = False
    enable_pprof: bool = False  # accepted but ignored
    experimental_enable_grpc_logging: bool = False

    # Connections to members
    endpoints: tuple[str, ...] = ("127.0.0.1:2379",)
    endpoints_auto_sync_interval_s: float = 0.0  # 0: never
    discovery_srv: str = ""
    discovery_srv_name: str = ""
    insecure_discovery: bool = False
    cacert: str = ""
    cert: str = ""
    key: str = ""
    insecure_skip_tls_verify: bool = False
    max_send_bytes: int = 3 * 2**19
    max_recv_bytes: int = INT32_MAX
    dial_keepalive_time_s: float = 0.0  # 0: never
    dial_keepalive_timeout_s: float = 20.0
    permit_without_stream: bool = False

    # Connections from clients
    cert_file: str = ""
    key_file: str = ""
    trusted_ca_file: str = ""
    client_crl_file: str = ""
    listen_cipher_suites: tuple[str, ...] = ()
    tls_min_version: str = "TLS1.2"
    tls_max_version: str = ""
    auto_tls: bool = False
    self_signed_cert_validity: int = 1
    max_concurrent_streams: int = UINT32_MAX
    grpc_keepalive_min_time_s: float = 5.0
    grpc_keepalive_interval_s: float = 7200.0
    grpc_keepalive_timeout_s: float = 20.0

    # Behavior visible to clients
    advertise_client_url: str = "127.0.0.1:23790"
    resolver_prefix: str = ""
    resolver_ttl_s: int = 0
    namespace: str = ""
    experimental_serializable_ordering: bool = False
    experimental_leasing_prefix: str = ""

    def check(self) -> None:
        """Reject inconsistent settings. Raises: ConfigError with etcd's message."""
        if self.resolver_prefix and self.resolver_ttl_s < 1:
            raise ConfigError(f"invalid resolver-ttl {self.resolver_ttl_s}")
        if not self.resolver_prefix and self.resolver_ttl_s > 0:
            raise ConfigError(f"invalid resolver-prefix {go_quote(self.resolver_prefix)}")
        if self.resolver_prefix and not self.advertise_client_url:
            url = go_quote(self.advertise_client_url)
            raise ConfigError(f"invalid advertise-client-url {url}")
        if self.auto_tls and self.self_signed_cert_validity < 1:
            raise ConfigError("selfSignedCertValidity is invalid,it should be greater than 0")
        check_tls_version(self.tls_min_version, "tls-min-version is invalid: ")
        check_tls_version(self.tls_max_version, "tls-max-version is invalid: ")
        check_tls_range(self.tls_min_version, self.tls_max_version, self.listen_cipher_suites)
        if self.experimental_leasing_prefix:
            raise ConfigError(
                "--experimental-leasing-prefix is not supported: linearizable reads always go to"
                " the cluster; remove the flag"
            )
