"""A real member in this process, whose clients need no socket."""

import asyncio
import shutil
import time
from contextlib import AsyncExitStack

from etcdpy.http.sockets.acceptor import CLEARTEXT
from tests.harness.deadlines import DEADLINE_S
from tests.harness.local_member import running
from tests.http.socketless import Transport


class Wire(Transport):
    def __init__(self, connection):
        super().__init__()
        self.connection = connection
        self.written = bytearray()

    def write(self, data):
        if not self.is_closed:
            self.written += data

    def set_write_buffer_limits(self, high=None, low=None):
        pass

    def set_protocol(self, protocol):
        self.connection = protocol

    def get_protocol(self):
        return self.connection

    def is_reading(self):
        return not self.is_held

    def close(self):
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self.connection.connection_lost, None)

    abort = close


class LiveMember:
    """Its event loop runs only during a call. Each new member first gets the requests `setup`."""

    def __init__(self, path, setup):
        self.path = path
        self._setup = setup
        self._loop = asyncio.new_event_loop()
        self._stack = AsyncExitStack()
        self.run = self._loop.run_until_complete
        self.renew()

    def stop(self):
        self.run(self._stack.aclose())

    def renew(self):
        self.stop()
        shutil.rmtree(self.path, ignore_errors=True)
        context = running(self.path, unsafe_no_fsync=True, bcrypt_cost=4, enable_console=True)
        self.member = self.run(self._stack.enter_async_context(context))
        self.replica = self.member.replica
        self._input_count = 0
        for request in self._setup:
            response = self.send(request, wait_s=DEADLINE_S)
            assert response.startswith(b"HTTP/1.1 20"), (request, response)

    def finish_writes(self):
        """Wait up to a second, so that a write's effect is not attributed to the next input."""
        status = self.replica.status
        end_s = time.monotonic() + 1
        self.send()  # runs the event loop until it is idle
        while status.applied < status.last_index and time.monotonic() < end_s:
            self.run(asyncio.sleep(0.001))

    def end_input(self):
        """Raise the error that stopped the member, if any."""
        failed = self.member.failed
        self._input_count += 1
        # An input can raise an alarm or enable authentication, which hides most of the code.
        if failed.done() or self._input_count == 1000:
            self.renew()
        if failed.done():
            raise failed.result()

    def send(self, *pieces, wait_s=0.004):
        """Return the output of a new connection. A watch never ends, so the wait is short."""
        return self.run(self._exchange(pieces, wait_s))

    async def _exchange(self, pieces, wait_s):
        wire = Wire(self.member._servers.clients._make_connection(CLEARTEXT))
        wire.connection.connection_made(wire)
        try:
            for piece in pieces:
                if wire.is_held:
                    await self._wait(wire, wait_s)
                if not wire.is_closed and not wire.is_held:
                    wire.connection.data_received(piece)
            await self._wait(wire, wait_s)
            return bytes(wire.written)
        finally:
            wire.close()
            await self._wait(wire, wait_s)

    async def _wait(self, wire, wait_s):
        end_s = time.monotonic() + wait_s
        while True:
            await asyncio.sleep(0)
            if not self._loop._ready:
                is_pending = getattr(wire.connection, "has_pending_request", False)
                if wire.is_closed or not is_pending or time.monotonic() > end_s:
                    return
                time.sleep(0.0002)  # noqa: ASYNC251 (the loop's shortest sleep is 1 ms)
