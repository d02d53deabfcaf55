"""Ends the proxy's streams that require a leader (`hasleader`) when the cluster has none.

A stream without a watch or a pending renewal has no call to a member that could fail. So while
such streams are open, the proxy polls a member, once for all of them.
Source: spec/v3/rpc.md section 5.
"""

import asyncio
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.server.proxy.grpc.members import Cluster
from etcdpy.server.v3.errors import NO_LEADER

POLL_INTERVAL_S: Final = 1.0
#: Long enough to fail over from a member that does not respond.
POLL_TIMEOUT_S: Final = 5.0
#: As on a member, an election does not end streams: only an outage of this length does.
OUTAGE_MAX_S: Final = 3.0

_STATUS: Final = "/etcdserverpb.Maintenance/Status"


class LeaderMonitor:
    """The streams that require a leader; it polls only while there are any."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._calls: list[Call] = []
        self._task: asyncio.Task[None] | None = None  # set while the monitor is polling
        self._lost_s: float | None = None  # when polls started to fail

    def add(self, call: Call) -> None:
        """Monitor a new stream. Raises: RpcError if the last poll found no leader."""
        if self._lost_s is not None:
            raise RpcError(Code.UNAVAILABLE, NO_LEADER)
        self._calls.append(call)
        if self._task is None:
            self._task = spawn(self._run(), "leader monitor")

    async def _run(self) -> None:
        now_s = asyncio.get_running_loop().time
        has_seen_leader = False  # if the first poll finds no leader, the streams end immediately
        try:
            while self._calls:
                if await self._has_leader():
                    has_seen_leader = True
                    self._lost_s = None
                elif self._lost_s is None and has_seen_leader:
                    self._lost_s = now_s()
                elif self._lost_s is None or now_s() - self._lost_s >= OUTAGE_MAX_S:
                    calls, self._calls = self._calls, []
                    for call in calls:
                        call.abort(Code.UNAVAILABLE, NO_LEADER)
                    return
                await asyncio.sleep(POLL_INTERVAL_S)
                self._calls = [call for call in self._calls if not call.is_over]
        finally:
            self._task = None
            self._lost_s = None

    async def _has_leader(self) -> bool:
        """Poll a member, and return whether the cluster has a leader.

        A member checks for a leader before it checks credentials, so an authentication error also
        proves that there is a leader.
        """
        metadata = [(b"hasleader", b"true")]
        response = await self._cluster.call(
            _STATUS, b"", metadata=metadata, timeout_s=POLL_TIMEOUT_S
        )
        return response.status.code not in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)


class MonitoredMethod(StreamMethod):
    """Wraps a streaming method of the proxy, and has its streams monitored from their start."""

    def __init__(self, method: Method, monitor: LeaderMonitor) -> None:
        self._method = method
        self._monitor = monitor
        self.is_endless = method.is_endless

    def open(self, call: Call) -> None:
        """Monitor the stream if its client requires a leader. Raises: RpcError."""
        if call.head.requires_leader:
            self._monitor.add(call)

    def on_message(self, call: Call, message: bytes) -> None:
        """Pass a request to the wrapped method."""
        self._method.on_message(call, message)

    def on_half_close(self, call: Call) -> None:
        """Notify the wrapped method that the client sends no more."""
        self._method.on_half_close(call)

    def resume_writing(self, call: Call) -> None:
        """Notify the wrapped method that the client has read everything."""
        self._method.resume_writing(call)

    def on_cancel(self, call: Call) -> None:
        """Notify the wrapped method that the stream has ended."""
        self._method.on_cancel(call)
