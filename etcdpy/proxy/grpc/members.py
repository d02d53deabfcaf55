"""What the proxy's services need from the members; `client.aio.AsyncChannel` provides it."""

from collections.abc import Sequence
from typing import Protocol

from etcdpy.http.grpc.client_connection import CallResult, Status
from etcdpy.http.http2.hpack import Field


class OpenCall(Protocol):
    """A call with any number of messages."""

    @property
    def status(self) -> Status | None:
        """How it has ended, None while it goes on."""

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        """Send a message."""

    async def receive(self) -> bytes | None:
        """Wait for the next answer; None when no more come."""

    async def read_response(self) -> CallResult:
        """Wait for the one answer of a call that has no more."""

    def cancel(self) -> None:
        """Give the call up."""


class Cluster(Protocol):
    """Who answers calls: the members, or these behind a namespace."""

    async def call(
        self,
        path: str,
        message: bytes,
        *,
        fields: Sequence[Field] = (),
        timeout_s: float | None = None,
    ) -> CallResult:
        """Make a unary call."""

    async def open(self, path: str, *, fields: Sequence[Field] = ()) -> OpenCall:
        """Begin a call with any number of messages; where nobody can be reached it is over."""

    def fail_over(self, stream: OpenCall) -> None:
        """Hear that such a call has ended because its member does not serve: go elsewhere."""
