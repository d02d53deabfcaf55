"""Turns streams away while this member cannot serve them, so that clients resume elsewhere.

The status is `Unavailable`, with a text that clients do not know. etcd's Go client would end a
watch for good after a `canceled` response, or after the text `etcdserver: no leader`.
"""

from functools import partial
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.loop_protocol import Loop
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.request_head import Head
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.http.known_clients import go_client_fields

#: A new stream is rejected after this time, because Go's client reopens a watch without a pause.
REJECTION_DELAY_S: Final = 0.1


def is_resumed(head: Head) -> bool:
    """Return whether the client is known to resume a watch whose stream ends.

    Others, such as python-etcd3, would lose their watches for good. Our own clients and the gRPC
    proxy require a leader on each stream that they resume.
    """
    return head.requires_leader or bool(go_client_fields(head))


class _Ignored(StreamMethod):
    """Replaces the method of a stream that waits for its rejection."""

    def open(self, call: Call) -> None:
        """Do nothing, because the stream is open already."""

    def on_message(self, call: Call, message: bytes) -> None:
        """Drop a request."""

    def on_half_close(self, call: Call) -> None:
        """Keep the stream open for its rejection."""


class StreamGate:
    """The open streams of one method."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._calls: list[Call] = []
        self._refusal = ""  # the error text while the gate is closed, and empty while it is open

    def add(self, call: Call) -> None:
        """Keep track of a new stream. While the gate is closed, it is rejected instead."""
        if self._refusal:
            call.method = _Ignored()
            reject = partial(call.abort, Code.UNAVAILABLE, self._refusal)
            self._loop.call_later(REJECTION_DELAY_S, reject)
        else:
            self._calls.append(call)

    def update(self, refusal: str) -> None:
        """End all streams with `refusal`, unless it is empty. Call this regularly."""
        calls = [call for call in self._calls if not call.is_over]
        self._refusal = refusal
        if not refusal:
            self._calls = calls
            return
        self._calls = []
        for call in calls:
            call.abort(Code.UNAVAILABLE, refusal)
