"""Settings of gRPC on the clients' port: sizes, calls at once, and signs of life.

Source: spec/v2/config.md section 2, spec/v3/rpc.md section 4.
"""

from etcdpy.base.durations import parse_duration_ns, parse_duration_s
from etcdpy.base.errors import ConfigError
from etcdpy.base.strconv import UINT32_MAX
from etcdpy.settings.kinds import DURATION, MEMBER, UINT32, Setting

#: What a message may have beyond the largest write.
MESSAGE_OVERHEAD_BYTES = 512 * 1024
#: How often what is left of a lease is kept; etcd's number.
LEASE_CHECKPOINT_S = 300.0


class GrpcSettings:
    """What clients of the v3 API may take."""

    section = MEMBER

    max_request_bytes = Setting(
        1536 * 1024,
        "Size of a write of the v3 API; any other request may have 512 KiB more.",
        unit="bytes",
    )
    max_txn_ops = Setting(
        128, "Operations of a transaction of the v3 API, and comparisons.", unit="operations"
    )
    max_concurrent_streams = Setting(
        UINT32_MAX,
        "Calls of gRPC that one connection may have open, watches too.",
        UINT32,
        unit="calls",
        bound="100000 at most, whatever is given",
    )
    grpc_keepalive_min_time = Setting(
        "5s",
        "How often a client of gRPC may ask whether it is still connected.",
        DURATION,
        bound="0s means 5m",
    )
    grpc_keepalive_interval = Setting(
        "2h",
        "After how long a silent client of gRPC is asked whether it is there.",
        DURATION,
        bound="1s at least, 0s means 2h",
    )
    grpc_keepalive_timeout = Setting(
        "20s",
        "How long it may take for its answer before its connection is closed.",
        DURATION,
        bound="0s means 20s",
    )

    enable_grpc_gateway = Setting(True, "Serve the v3 API as JSON too, below `/v3/`.")

    experimental_watch_progress_notify_interval = Setting(
        "10m",
        "How often a watch of the v3 API that has heard nothing, and asked for it, is told so.",
        DURATION,
        bound="100ms at least, 0s means 10m",
    )

    experimental_warning_apply_duration = Setting(
        "100ms",
        "Log a warning when applying log entries takes longer than this.",
        DURATION,
    )
    experimental_warning_unary_request_duration = Setting(
        "0s",
        "Log a warning when a unary request of the v3 API takes longer than this.",
        DURATION,
        bound="0s means --experimental-warning-apply-duration",
    )

    experimental_enable_lease_checkpoint = Setting(
        False, "Keep what is left of leases of more than five minutes, so that a new leader knows."
    )
    experimental_enable_lease_checkpoint_persist = Setting(
        False, "Accepted for etcd's sake, with the flag before it; that is always kept on disk too."
    )

    def check_leases(self) -> None:
        """Refuse to keep on disk what is not kept.  Raises: ConfigError in etcd's words."""
        flag = "experimental-enable-lease-checkpoint"
        persists = self.experimental_enable_lease_checkpoint_persist
        if persists and not self.experimental_enable_lease_checkpoint:
            raise ConfigError(f"setting {flag}-persist requires {flag}")

    @property
    def lease_checkpoint_s(self) -> float:
        """How often what is left of a long lease is kept, 0 for never."""
        return LEASE_CHECKPOINT_S if self.experimental_enable_lease_checkpoint else 0.0

    @property
    def slow_ns(self) -> int:
        """What takes longer is worth a line of the log."""
        return max(0, parse_duration_ns(self.experimental_warning_apply_duration))

    @property
    def slow_request_ns(self) -> int:
        """The duration above which a unary request is logged."""
        given_ns = parse_duration_ns(self.experimental_warning_unary_request_duration)
        return given_ns if given_ns > 0 else self.slow_ns

    @property
    def message_bytes_max(self) -> int:
        """The size of a message of a client, whatever it asks for."""
        return self.max_request_bytes + MESSAGE_OVERHEAD_BYTES

    @property
    def watch_progress_s(self) -> float:
        """After how much silence a watch is told of progress."""
        return max(0.1, _seconds(self.experimental_watch_progress_notify_interval) or 600.0)

    @property
    def ping_min_s(self) -> float:
        """The least time between two pings of a client."""
        return _seconds(self.grpc_keepalive_min_time) or 300.0

    @property
    def client_idle_s(self) -> float:
        """After how much silence a client is asked for a sign of life."""
        return max(1.0, _seconds(self.grpc_keepalive_interval) or 7200.0)

    @property
    def ping_timeout_s(self) -> float:
        """How long the client may take to give one."""
        return _seconds(self.grpc_keepalive_timeout) or 20.0


def _seconds(duration: str) -> float:
    """Return a duration in seconds, nought for one that is negative."""
    return max(0.0, parse_duration_s(duration))
