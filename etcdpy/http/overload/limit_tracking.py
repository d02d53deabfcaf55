"""The server's limits, and counters of how often each is reached.

All protocols enforce and count the same limits. The defaults are etcd's, or so generous that no
etcd client reaches them. A connection buffers the headers and body of at most one request, and one
response, at a time. For a client that does not read, the server buffers one response or a bounded
queue of watch events.
"""

from collections import Counter
from dataclasses import dataclass
from enum import StrEnum

from etcdpy.base.http_defaults import (
    BODY_BYTES_MAX,
    HEADER_BYTES_MAX,
    REQUEST_TIMEOUT_MS,
    SEND_TIMEOUT_MS,
)

_MS_PER_S = 1000


class Limit(StrEnum):
    """A limit, named after the flag that sets it."""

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


#: How often each limit caused a client to be rejected, delayed or disconnected.
LimitCounts = Counter[Limit]


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one connection. Timeouts are in seconds, and None disables them.

    `head_timeout_s` limits the time from the first to the last byte of a head. `body_timeout_s` and
    `send_timeout_s` limit how long a request body and a response may make no progress. The head and
    body timeouts do not run while the request waits for an earlier response or for the client to
    read. Idle connections have no timeout.
    """

    head_timeout_s: float | None = REQUEST_TIMEOUT_MS / _MS_PER_S
    body_timeout_s: float | None = REQUEST_TIMEOUT_MS / _MS_PER_S
    send_timeout_s: float | None = SEND_TIMEOUT_MS / _MS_PER_S
    head_bytes_max: int = HEADER_BYTES_MAX
    body_bytes_max: int = BODY_BYTES_MAX


DEFAULT_LIMITS = Limits()
