"""The limits of `settings.flags.limits` as servers carry them, and how often each was reached.

Every protocol keeps to the same bounds and counts them alike.  The defaults are those of etcd, or
so generous that no client of etcd's finds out.  A connection holds no more than one head, one body
and one answer at a time, and what waits behind a client that does not read is one answer, or a
watch's bounded list of events.
"""

from collections import Counter
from dataclasses import dataclass
from enum import StrEnum
from typing import Self

from etcdpy.settings.flags.limits import (
    BODY_BYTES_MAX,
    HEAD_BYTES_MAX,
    REQUEST_TIMEOUT_MS,
    SEND_TIMEOUT_MS,
    LimitSettings,
)

_MS_PER_S = 1000


class Limit(StrEnum):
    """A bound, by the flag that sets it."""

    CONNECTIONS = "connections-max"
    PEER_CONNECTIONS = "peer-connections-max"
    HEAD_BYTES = "head-bytes-max"
    BODY_BYTES = "body-bytes-max"
    HEAD_TIMEOUT = "head-timeout"
    BODY_TIMEOUT = "body-timeout"
    SEND_TIMEOUT = "send-timeout"
    WATCHERS = "watchers-max"
    PROPOSALS = "proposals-max"
    QUOTA_KEYS = "quota-keys"
    QUOTA_BYTES = "quota-bytes"


#: How often somebody was refused, kept waiting or cut off, by why.
LimitCounts = Counter[Limit]


@dataclass(frozen=True, slots=True)
class Limits:
    """The bounds of one connection.  Times are in seconds, None is for ever.

    `head_s` is for a head from its first byte on; `body_s` and `send_s` are how long a body, and
    what waits to be sent, may stand still.  Neither head nor body has its time while it waits
    here, for an answer before it or for a client that does not read.  Idle connections are not
    limited.
    """

    head_s: float | None = REQUEST_TIMEOUT_MS / _MS_PER_S
    body_s: float | None = REQUEST_TIMEOUT_MS / _MS_PER_S
    send_s: float | None = SEND_TIMEOUT_MS / _MS_PER_S
    head_bytes_max: int = HEAD_BYTES_MAX
    body_bytes_max: int = BODY_BYTES_MAX

    @classmethod
    def of(cls, settings: LimitSettings) -> Self:
        """Return what an operator has set."""
        return cls(
            head_s=settings.head_timeout_ms / _MS_PER_S or None,
            body_s=settings.body_timeout_ms / _MS_PER_S or None,
            send_s=settings.send_timeout_ms / _MS_PER_S or None,
            head_bytes_max=settings.head_bytes_max,
            body_bytes_max=settings.body_bytes_max,
        )


DEFAULT_LIMITS = Limits()
