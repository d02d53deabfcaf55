"""A real member in a thread of this process, for tests of the v2 API with blocking sockets."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from etcdpy.server.settings.sources import read_command_line, values_of_command_line
from tests.harness.local_member import running
from tests.harness.loop_thread import LoopThread
from tests.harness.ports import free_port
from tests.harness.timers import STEADY


class MemberThread(LoopThread):
    """Serves at `port` during a `with` block, with the given flags of the `etcdpy` command."""

    def __init__(self, *flags: str, scheme: str = "http") -> None:
        super().__init__()
        self._settings = values_of_command_line(read_command_line([*STEADY, *flags]))
        self._stack = AsyncExitStack()
        self.port = free_port()
        self.client_url = f"{scheme}://127.0.0.1:{self.port}"

    async def _start(self) -> None:
        path = Path(self._stack.enter_context(TemporaryDirectory()))
        starting = running(path, client_url=self.client_url, **self._settings)
        member = await self._stack.enter_async_context(starting)
        self.backend = member.v2
        self.server = member._servers.clients

    async def _stop(self) -> None:
        await self.server.stop()  # without waiting for the requests that a test has left open
        await self._stack.aclose()
        await asyncio.get_running_loop().shutdown_default_executor()

    def stop(self, drain_s: float = 0.0) -> None:
        """Stop serving clients. The rest of the member runs until the context exits."""
        self.run(self.server.stop(drain_s))
