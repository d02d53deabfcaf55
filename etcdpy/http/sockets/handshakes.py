"""Limits how many hellos of TLS clients are answered in one event loop iteration.

An answer takes milliseconds of CPU time. Thousands of clients that reconnect at once would
otherwise block the loop for seconds, and the followers would elect another leader.

The queue is fair by address, because the certificate is not known yet.
"""

import asyncio

from etcdpy.base.fair_queue import FairQueue
from etcdpy.base.loops import running_loop
from etcdpy.http.usage.clients import ADDRESS, UNIX_ADDRESS, make_client

#: Few enough to take much less than the default heartbeat interval of 100 ms on a slow processor.
HANDSHAKES_PER_ITERATION_MAX = 4
#: An address may stand for many clients. Its connections are grouped by intervals of this length,
#: and the groups alternate, so that a later connection does not wait for a whole wave.
_WAVE_S = 0.1


class HandshakeQueue:
    """Starts handshakes, for each address in turn. The connection limit also limits this queue."""

    def __init__(self) -> None:
        self._loop = running_loop()
        self.waiting: FairQueue[asyncio.Future[None]] = FairQueue()
        self._busy_count = 0  # for how many more iterations `_release` runs

    async def wait(self, host: str) -> None:
        """Return when the caller may start its handshake; at once if no other has just started."""
        if not self._busy_count:
            self._busy_count = 1
            self._loop.call_soon(self._release)
            return
        turn = self._loop.create_future()
        client = make_client(ADDRESS, (host or UNIX_ADDRESS).encode())
        self.waiting.add(client, self._loop.time() // _WAVE_S, turn)
        await turn

    def _release(self) -> None:
        # Released handshakes start in the next iteration, so none may pass until that has ended.
        self._busy_count = 2 if self.waiting else self._busy_count - 1
        for _ in range(min(len(self.waiting), HANDSHAKES_PER_ITERATION_MAX)):
            turn = self.waiting.pop()
            self.waiting.charge(1)
            if not turn.cancelled():
                turn.set_result(None)
        if self._busy_count:
            self._loop.call_soon(self._release)
