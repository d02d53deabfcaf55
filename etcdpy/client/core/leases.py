"""When a lease is renewed, and when its owner has to assume that it has expired."""

from typing import Final

from etcdpy.client.core.balancer import RESPONSE_TIMEOUT_S

#: The minimum time to wait for a renewal before trying another endpoint, even with a short TTL.
_RESPONSE_TIMEOUT_MIN_S: Final = 1.0


class LeaseTimer:
    """The schedule of one lease after a grant or a renewal.

    Times count from when the request was sent. The server starts the TTL later than that, so
    the lease cannot expire there before `expires_s`.
    """

    def __init__(self, sent_s: float, ttl_s: int) -> None:
        self.ttl_s = ttl_s
        self.renew_s = sent_s + ttl_s / 3
        self.expires_s = sent_s + ttl_s

    @property
    def response_timeout_s(self) -> float:
        """How long a renewal may take, so that time is left to try other endpoints."""
        return min(RESPONSE_TIMEOUT_S, max(_RESPONSE_TIMEOUT_MIN_S, self.ttl_s / 4))
