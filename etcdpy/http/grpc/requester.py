"""Decides whether a call that has had to wait is still worth serving."""

from time import perf_counter_ns
from typing import Final

from etcdpy.base.system import tcp_options
from etcdpy.http.grpc.calls import Call
from etcdpy.http.usage.clients import Client

#: A call that has waited for this share of its timeout would probably be answered too late. Serving
#: such calls would leave no time for those that can still succeed.
LATE_SHARE: Final = 0.75
#: The extra information of an in-process connection: a function that returns whether the request
#: for which it acts is still awaited.
IS_CLIENT_WAITING: Final = "is_client_waiting"


def is_late(call: Call, waited_ns: int) -> bool:
    """Return whether too little of a call's timeout is left after this wait."""
    timeout_ns = call.head.timeout_ns
    return timeout_ns is not None and waited_ns >= timeout_ns * LATE_SHARE


def is_awaited(call: Call) -> bool:
    """Return whether the client shows no sign of having given up on a call.

    This does not wait for the sweep that ends a late call, or for the socket's EOF to be read.
    """
    transport = call.sender.transport
    if call.is_over or transport is None or call.sender.has_eof:
        return False
    timeout_ns = call.head.timeout_ns
    if timeout_ns is not None and perf_counter_ns() - call.began_ns >= timeout_ns:
        return False
    is_client_waiting = transport.get_extra_info(IS_CLIENT_WAITING)
    if is_client_waiting is not None:
        return bool(is_client_waiting())
    return not tcp_options.is_closed_by_peer(transport.get_extra_info("socket"))


class CallRequester:
    """The `wire.Requester` of a gRPC call."""

    def __init__(self, call: Call) -> None:
        self._call = call

    @property
    def client(self) -> Client:
        """The client by its certificate name or address, whatever user it claims to be."""
        return self._call.sender.origin.account.client

    @property
    def is_waiting(self) -> bool:
        """Whether a response could still arrive in time."""
        call = self._call
        return not (call.is_over or is_late(call, perf_counter_ns() - call.began_ns))
