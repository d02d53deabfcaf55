"""The `etcdpy grpc-proxy` command. Its flags, flag descriptions and errors match etcd's.

Source: spec/v3/gateway.md section 6.
"""

import logging
import sys
from collections.abc import Sequence

from etcdpy.base import logs
from etcdpy.base.errors import ConfigError
from etcdpy.base.system.journal import print_failure
from etcdpy.cli.common.subcommands import Subcommand, flags_of
from etcdpy.cli.serve import grpc_proxy
from etcdpy.server.proxy.domain import StartError
from etcdpy.server.proxy.grpc.settings import Settings

log = logging.getLogger("etcdpy.grpcproxy")

_START_FLAGS = """\
      --advertise-client-url string             advertise address to register (must be reachable by client) (default "127.0.0.1:23790")
      --auto-tls                                proxy TLS using generated certificates
      --cacert string                           verify certificates of TLS-enabled secure etcd servers using this CA bundle
      --cert string                             identify secure connections with etcd servers using this TLS certificate file
      --cert-file string                        identify secure connections to the proxy using this TLS certificate file
      --client-crl-file string                  proxy client certificate revocation list file.
      --data-dir string                         Data directory for persistent data (default "default.proxy")
      --debug                                   Enable debug-level logging for grpc-proxy.
      --dial-keepalive-time duration            keepalive time for client(grpc-proxy) connections (default 0, disable).
      --dial-keepalive-timeout duration         keepalive timeout for client(grpc-proxy) connections (default 20s). (default 20s)
      --discovery-srv string                    domain name to query for SRV records describing cluster endpoints
      --discovery-srv-name string               service name to query when using DNS discovery
      --enable-pprof                            No effect, because pprof only profiles Go programs.
      --endpoints strings                       comma separated etcd cluster endpoints (default [127.0.0.1:2379])
      --endpoints-auto-sync-interval duration   etcd endpoints auto sync interval (disabled by default)
      --experimental-enable-grpc-logging        log every gRPC request and response, including keys and values
      --experimental-leasing-prefix string      Not supported. The proxy does not start with it.
      --experimental-serializable-ordering      Ensure serializable reads have monotonically increasing store revisions across endpoints.
      --grpc-keepalive-interval duration        Frequency duration of server-to-client ping to check if a connection is alive (0 to disable). (default 2h0m0s)
      --grpc-keepalive-min-time duration        Minimum interval duration that a client should wait before pinging proxy. (default 5s)
      --grpc-keepalive-timeout duration         Additional duration of wait before closing a non-responsive connection (0 to disable). (default 20s)
  -h, --help                                    help for start
      --insecure-discovery                      accept insecure SRV records
      --insecure-skip-tls-verify                skip authentication of etcd server TLS certificates (CAUTION: this option should be enabled only for testing purposes)
      --key string                              identify secure connections with etcd servers using this TLS key file
      --key-file string                         identify secure connections to the proxy using this TLS key file
      --listen-addr string                      listen address (default "127.0.0.1:23790")
      --listen-cipher-suites strings            Comma-separated list of supported TLS cipher suites between client/proxy (empty will be auto-populated by Go).
      --max-concurrent-streams uint32           Maximum concurrent streams that each client can open at a time. (default 4294967295)
      --max-recv-bytes int                      message receive limits in bytes (default value is math.MaxInt32) (default 2147483647)
      --max-send-bytes int                      message send limits in bytes (default value is 1.5 MiB) (default 1572864)
      --metrics-addr string                     listen for endpoint /metrics requests on an additional interface
      --namespace string                        string to prefix to all keys for namespacing requests
      --permit-without-stream                   Enable client(grpc-proxy) to send keepalive pings even with no active RPCs.
      --resolver-prefix string                  prefix to use for registering proxy (must be shared with other grpc-proxy members)
      --resolver-ttl int                        specify TTL, in seconds, when registering proxy endpoints
      --self-signed-cert-validity uint          The validity period of the proxy certificates, unit is year (default 1)
      --tls-max-version string                  Maximum TLS version for clients of the proxy: TLS1.2 or TLS1.3; the newest if empty.
      --tls-min-version string                  Minimum TLS version for clients of the proxy: TLS1.2 or TLS1.3. (default "TLS1.2")
      --trusted-ca-file string                  verify certificates of TLS-enabled secure proxy using this CA bundle
"""  # noqa: E501 - etcd's lines


FLAGS = flags_of(_START_FLAGS, Settings)
COMMAND = Subcommand(
    "grpc-proxy",
    "grpc-proxy related command",
    "start the grpc proxy",
    _START_FLAGS,
    FLAGS,
    example_flags="--endpoints 10.0.0.1:2379,10.0.0.2:2379 --listen-addr 127.0.0.1:23790",
)


def run(arguments: Sequence[str]) -> int:
    """Run `etcdpy grpc-proxy` with the arguments that follow it, and return the exit code."""
    return COMMAND.run(arguments, lambda values: _start(Settings(**values)))


def _start(settings: Settings) -> int:
    """Serve until a signal ends the process, and return the exit code."""
    logs.setup("zap", "debug" if settings.debug else "info")
    if settings.enable_pprof:
        log.warning("--enable-pprof has no effect: pprof only profiles Go programs")
    try:
        return grpc_proxy.run(settings)
    except ConfigError as error:
        is_on_stdout = isinstance(error, StartError) and error.is_on_stdout
        print_failure(str(error), sys.stdout if is_on_stdout else sys.stderr)
    return 1
