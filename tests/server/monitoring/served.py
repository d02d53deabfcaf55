"""A member on a thread of this process, which a test reaches over HTTP and with etcdctl."""

import gc
import http.client
from contextlib import AsyncExitStack, closing
from pathlib import Path

from etcdpy.base.condition import HEADER
from tests.cli.etcdctl.in_process import run
from tests.harness.deadlines import DEADLINE_S
from tests.harness.local_member import running
from tests.harness.loop_thread import LoopThread
from tests.harness.ports import free_port


class Served(LoopThread):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.port = free_port()
        self._path = path
        self._stack = AsyncExitStack()

    async def _start(self) -> None:
        url = f"http://127.0.0.1:{self.port}"
        self.member = await self._stack.enter_async_context(running(self._path, client_url=url))

    async def _stop(self) -> None:
        await self._stack.aclose()

    def get(self, path: str) -> tuple[int, str, str]:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, DEADLINE_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode(), response.getheader(HEADER, "")

    def etcdctl(self, *words: str) -> str:
        _, out, err = run(words, {"ETCDCTL_ENDPOINTS": f"127.0.0.1:{self.port}"}, b"", "/")
        gc.collect()
        return (out + err).decode()
