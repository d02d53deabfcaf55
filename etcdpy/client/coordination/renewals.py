"""Renews any number of leases on one stream, which is replaced when it is lost."""

import logging
from collections.abc import Sequence
from typing import Final

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.coordination.lease_state import (
    KEEP_ALIVE_PATH,
    LeaseState,
    lease_clock_s,
    renewal_request,
)
from etcdpy.client.core.retry import REQUIRE_LEADER, StreamRetry, is_outage
from etcdpy.client.runtime import Runtime
from etcdpy.http.grpc.client_call import TIMED_OUT
from etcdpy.pb.messages.lease import LeaseKeepAliveResponse

log = logging.getLogger("etcdpy.client")

#: How long a lease whose renewal was rejected stays out of the batches. The rejection ends the
#: stream, so it would otherwise keep the other leases from being renewed.
_REJECTED_PAUSE_S: Final = 1.0


class Renewals:
    """The renewal stream of a client. It requires a leader, so a member that is cut off ends it."""

    def __init__(self, runtime: Runtime) -> None:
        self._balancer = runtime.balancer
        self._stream = runtime.new_stream()
        self._retry = StreamRetry(runtime.credentials)
        self._is_open = False

    def close(self) -> None:
        """Close the stream; another thread may call this to interrupt `renew`."""
        self._stream.close()

    async def renew(self, leases: Sequence[LeaseState]) -> float:
        """Make one attempt to renew these leases. Return the pause before the next attempt."""
        stream = self._stream
        end_s = max(lease.expires_s for lease in leases)
        was_open, self._is_open = self._is_open, False
        if not was_open:
            await stream.open(KEEP_ALIVE_PATH, (REQUIRE_LEADER,), end_s)
        pending: dict[int, list[LeaseState]] = {}  # an ID can be attached more than once
        for lease in leases:
            pending.setdefault(lease.id, []).append(lease)
        silence_s = min(lease.timer.response_timeout_s for lease in leases)
        sent_s = lease_clock_s()
        for lease_id in pending:
            stream.send(renewal_request(lease_id))
        while pending:
            until_s = monotonic() + silence_s if self._balancer.can_fail_over else end_s
            if (message := await stream.receive(until_s)) is None:
                first_unanswered = next(iter(pending.values()))
                return self._recover(first_unanswered)
            self._retry.on_response()
            response = LeaseKeepAliveResponse.read(message)
            for lease in pending.pop(response.ID, ()):
                lease.on_renewal(sent_s, response.TTL)
        self._is_open = True
        return 0.0

    def _recover(self, first_unanswered: Sequence[LeaseState]) -> float:
        """Prepare to replace the stream, and return the pause before that."""
        status = self._stream.status or TIMED_OUT
        if self._retry.should_reauthenticate(status.text):
            return 0.0
        if is_outage(status):
            self._stream.fail_over()
        else:
            for lease in first_unanswered:
                if not lease.retry_s:  # only the first rejection in a row is logged
                    log.warning("failed to renew lease %x; retrying: %s", lease.id, status.text)
                lease.retry_s = monotonic() + _REJECTED_PAUSE_S
        return self._retry.on_loss(monotonic())
