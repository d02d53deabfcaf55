"""Tells whether a call waits for its client. `overload.stalls` has the rule for such calls."""

from collections.abc import Hashable
from typing import Final

from etcdpy.http.grpc.calls import Call
from etcdpy.http.overload.stalls import count_unsent

#: The name of an in-process transport's extra information: the `find_stall` of the real client.
CLIENT_STALL: Final = "client_stall"


def find_call_stall(call: Call) -> Hashable:
    """Return a value that changes as the client reads, or None if the call is not stalled."""
    sender = call.sender
    transport = call.sender.transport
    if not call.waiting_bytes or (call.window > 0 and sender.can_send) or transport is None:
        return None
    find_client_stall = transport.get_extra_info(CLIENT_STALL)
    if find_client_stall is not None:
        # Ask the real client's connection, so that converting to JSON does not count as a stall.
        stall = find_client_stall()
        return None if stall is None else (sender.dequeued_bytes, stall)
    unsent_bytes = count_unsent(transport) if sender.is_writing_paused else 0
    return sender.dequeued_bytes, unsent_bytes
