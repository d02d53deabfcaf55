"""Settings of what clients may take of a member, which are etcdpy's own.

Without any of these flags a client finds what it finds at etcd.  Those that are 0 by default bound
nothing then.
"""

from etcdpy.base.errors import ConfigError
from etcdpy.settings.kinds import LIMITS, NUMBER64, SIGNED64, Setting, settings_of

#: As much as Go's server reads of a head: 1 MiB and 4 KiB.
HEAD_BYTES_MAX = 1024 * 1024 + 4096
#: As much as Go's server reads of a form.
BODY_BYTES_MAX = 10 * 1024 * 1024
#: Bodies of JSON are read on the loop, the worst of these in a tenth of a second; etcd has no
#: bound.  A user or a role may have a thousand patterns, a member hundreds of URLs.
AUTH_BODY_BYTES_MAX = 64 * 1024
ADMIN_BODY_BYTES_MAX = 16 * 1024
#: How long a client may take for a head, and stand still within a body or before an answer.
REQUEST_TIMEOUT_MS = 60_000
SEND_TIMEOUT_MS = 600_000
#: Proposals that a member keeps account of at once.
PROPOSALS_MAX = 100_000
#: A longer time-out is none.
TIMEOUT_MS_MAX = 24 * 3600 * 1000


class LimitSettings:
    """What bounds memory, descriptors and disk against clients that take too much."""

    section = LIMITS

    connections_max = Setting(
        0,
        "Connections of clients at once; who comes then waits until another one ends.",
        unit="connections",
        bound="0 means as many as there are file descriptors, less 150",
    )
    peer_connections_max = Setting(
        0,
        "The same for the peers' port, and for that of --listen-metrics-urls; leave room"
        " for ten of each other member.",
        unit="connections",
        bound="0 means no bound",
    )
    head_bytes_max = Setting(
        HEAD_BYTES_MAX,
        "Size of a request's head, with its target; a larger one is refused with 431.",
        unit="bytes",
        bound=f"1024 to {HEAD_BYTES_MAX}",
    )
    body_bytes_max = Setting(
        BODY_BYTES_MAX,
        "Size of a request's body, with its value in escaped form; a larger one is refused.",
        unit="bytes",
        bound=f"1 to {BODY_BYTES_MAX}",
    )
    head_timeout_ms = Setting(
        REQUEST_TIMEOUT_MS,
        "How long a client may take for a head from its first byte on.",
        bound="0 means for ever",
    )
    body_timeout_ms = Setting(
        REQUEST_TIMEOUT_MS,
        "How long nothing may come of a body that has begun.",
        bound="0 means for ever",
    )
    send_timeout_ms = Setting(
        SEND_TIMEOUT_MS,
        "How long a client may take nothing of an answer or a watch that waits for it.",
        bound="0 means for ever",
    )
    watchers_max = Setting(
        0,
        "Watches at once; one more is refused. A connection never has more than one.",
        unit="watches",
        bound="0 means no bound",
    )
    proposals_max = Setting(
        PROPOSALS_MAX,
        "Writes that wait for their result at once; one more is refused.",
        unit="writes",
        bound=f"1 to {PROPOSALS_MAX}",
    )
    quota_keys = Setting(
        0,
        "Keys and directories of clients from which on they can only read and delete.",
        NUMBER64,
        unit="keys",
        bound="0 means no quota",
    )
    quota_bytes = Setting(
        -1,
        "Total size of v2's key names and values at which clients can only read and delete.",
        SIGNED64,
        unit="bytes",
        bound="0 means no quota; negative: --quota-backend-bytes, or none in older clusters",
    )

    def check_limits(self) -> None:
        """Refuse numbers that bound nothing or everything.  Raises: ConfigError."""
        for flag, value, low, high in (
            ("head-bytes-max", self.head_bytes_max, 1024, HEAD_BYTES_MAX),
            ("body-bytes-max", self.body_bytes_max, 1, BODY_BYTES_MAX),
            ("head-timeout", self.head_timeout_ms, 0, TIMEOUT_MS_MAX),
            ("body-timeout", self.body_timeout_ms, 0, TIMEOUT_MS_MAX),
            ("send-timeout", self.send_timeout_ms, 0, TIMEOUT_MS_MAX),
            ("proposals-max", self.proposals_max, 1, PROPOSALS_MAX),
        ):
            if not low <= value <= high:
                raise ConfigError(f"--{flag} must be from {low} to {high} (set to {value})")

    def limits(self, v2_bytes_max: int = 0) -> dict[str, int]:
        """Return the limits in force, by flag, in the flag's unit.

        `v2_bytes_max` stands for `--quota-bytes` if that is not set.
        """
        bounds = {row.flag: getattr(self, row.name) for row in settings_of(LimitSettings)}
        if self.quota_bytes < 0:
            bounds["quota-bytes"] = v2_bytes_max
        return {flag: value for flag, value in bounds.items() if value}
