"""One machine with a member: its supervisor, its data directory, and a client for it."""

import asyncio
import json
import re
import signal
from base64 import b64encode
from collections.abc import Callable
from functools import partial

from tests.simulation.whole import product
from tests.simulation.whole.system.disks import ROOT, Disk
from tests.simulation.whole.system.kernel import KERNEL, Machine, Process

DATA = f"{ROOT}/data"
CLIENT_PORT = 2379
PEER_PORT = 2380
REQUEST_S = 2.0
STOP_S = 15.0
#: The supervisor's pause before a restart doubles from the first value to the second.
RESTART_S = (1.0, 16.0)
_COMPLAINT = re.compile(r'[CEW] (?!request "|/readyz error|auth: )')
_NEEDS_LOGIN = re.compile("user name is empty|invalid auth token")


class Node:
    def __init__(self, name: str, ip: str, flags: dict[str, str]):
        self.name = name
        self.flags = flags
        self.machine = Machine(name, ip, Disk())
        self.client_port = CLIENT_PORT
        self.process: Process | None = None
        self.started_with: list[str] = []  # the arguments of `process`
        self.password = ""  # with which the client logs in as root
        self._tokens: dict[Process | None, str] = {}  # a restart ends a login
        self.exit_count = 0  # the times that it has ended by itself
        self.is_frozen_by_pause = False  # whether a pause also stops its steady clock
        self._is_supervised = False
        self._restart_s = RESTART_S[0]
        self._last_words: list[str] = []

    def __repr__(self):
        return self.name

    @property
    def disk(self) -> Disk:
        return self.machine.disk

    @property
    def peer_url(self) -> str:
        return f"http://{self.machine.ip}:{PEER_PORT}"

    @property
    def client_url(self) -> str:
        return f"http://{self.machine.ip}:{self.client_port}"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.exit_code is None

    def arguments(self, **changes: str) -> list[str]:
        flags = {
            "name": self.name,
            "data_dir": DATA,
            "listen_peer_urls": self.peer_url,
            "initial_advertise_peer_urls": self.peer_url,
            "listen_client_urls": self.client_url,
            "advertise_client_urls": self.client_url,
        }
        flags |= self.flags | changes
        return [f"--{name.replace('_', '-')}={value}" for name, value in flags.items() if value]

    # ---- The supervisor restarts a member that fails, as systemd and Kubernetes do.

    def start(self, **once: str) -> None:
        if not self.is_running:
            self._is_supervised, self._restart_s, self._last_words = True, RESTART_S[0], []
            self._spawn(self.arguments(**once))

    def _spawn(self, arguments: list[str]) -> None:
        self.machine.is_on = True
        self.started_with = arguments
        self.process = Process(self.machine, partial(product.run, arguments))
        self.process.on_exit = self._on_exit

    def _on_exit(self) -> None:
        if self._is_supervised:
            self.exit_count += 1
            self._last_words = self.process.output
            self.process.write(f"exited with code {self.process.exit_code}\n")
            if self.process.exit_code != 0:
                KERNEL.at(KERNEL.now + self._restart_s, self._restart, self.process)
                self._restart_s = min(2 * self._restart_s, RESTART_S[1])

    def _restart(self, ended: Process) -> None:
        if self._is_supervised and self.process is ended:
            self._spawn(self.arguments())

    def kill(self) -> None:
        self._is_supervised = False
        if self.process is not None:
            self.process.kill()

    def cut_power(self) -> None:
        self._is_supervised = False
        self.machine.cut_power()

    async def stop(self) -> None:
        self._is_supervised = False
        if self.is_running:
            self.process.signal(signal.SIGTERM)
            await _wait_for_exit(self.process, STOP_S)

    async def run(self, *arguments: str) -> tuple[int, str]:
        """Run another `etcdpy` command on this machine. Return its exit code and output."""
        return await self.run_function(partial(product.run, [*arguments]))

    async def run_function(self, main: Callable[[], int]) -> tuple[int, str]:
        self.machine.is_on = True
        process = Process(self.machine, main)
        await _wait_for_exit(process, 120.0)
        return process.exit_code, "".join(process.output)

    # ---- The data directory

    def files(self, pattern: str = "") -> dict[str, bytearray]:
        return {path: data for path, data in self.disk.walk() if re.search(pattern, path)}

    def replace_disk(self, disk: Disk | None = None) -> None:
        self.kill()
        self.machine.disk = disk or Disk()

    # ---- The client

    async def request(
        self, path: str, body: dict | None = None, timeout_s: float = REQUEST_S, method: str = ""
    ):
        """Return the status and the body of the response, or 0 and "" if there is none."""
        send = partial(self.send, path, body, timeout_s, method)
        if not (self.password and path.startswith("/v3/")):
            return await send(self.v2_login if path.startswith("/v2/") else "")
        status, text = await send(self._tokens.get(self.process, ""))
        if _NEEDS_LOGIN.search(text):
            status, text = await send(await self.log_in(self.password))
        if status != 200:  # the token may be from a history that a repair has replaced
            self._tokens.clear()
        return status, text

    @property
    def v2_login(self) -> str:
        return basic(self.password) if self.password else ""

    async def log_in(self, password: str) -> str:
        """Return a token of v3's root, or "" if the login has failed."""
        process = self.process
        login = {"name": "root", "password": password}
        status, text = await self.send("/v3/auth/authenticate", login)
        self._tokens = {process: json.loads(text)["token"]} if status == 200 else {}
        return self._tokens.get(process, "")

    async def send(
        self,
        path: str,
        body: dict | None = None,
        timeout_s: float = REQUEST_S,
        method: str = "",
        authorization: str = "",
    ):
        """Like `request`, but with no credentials other than `authorization`."""
        content = b"" if body is None else json.dumps(body).encode()
        method = method or ("GET" if body is None else "POST")
        writer = None
        head = request_head(method, path, len(content), authorization)
        try:
            async with asyncio.timeout(timeout_s):
                reader, writer = await asyncio.open_connection(self.machine.ip, self.client_port)
                writer.write(head.encode() + content)
                response = (await reader.read()).decode()
        except OSError:
            return 0, ""
        finally:
            if writer is not None:
                writer.close()
        return (int(response[9:12]), response.partition("\r\n\r\n")[2]) if response else (0, "")

    async def call(self, path: str, timeout_s: float = REQUEST_S, **body) -> dict | None:
        """Return the response of the JSON gateway, or None if the call failed."""
        status, text = await self.request(f"/v3/{path}", body, timeout_s)
        return json.loads(text) if status == 200 else None

    async def complaints(self) -> str:
        """Return what an operator reads: `/readyz`, or the end of the log if the member fails."""
        status, text = await self.request("/readyz", timeout_s=10.0)
        lines = self.process.output if status else self._last_words
        errors = [*dict.fromkeys(filter(_COMPLAINT.match, reversed(lines)))][::-1]
        return "".join([*errors[-8:], text] if status else [*errors[-3:], *lines[-20:]])


def basic(password: str) -> str:
    return f"Basic {b64encode(f'root:{password}'.encode()).decode()}"


def request_head(method: str, target: str, length: int | None, authorization: str) -> str:
    login = f"Authorization: {authorization}\r\n" if authorization else ""
    size = "" if length is None else f"Content-Length: {length}\r\n"
    return f"{method} {target} HTTP/1.0\r\n{login}{size}\r\n"


async def _wait_for_exit(process: Process, timeout_s: float) -> None:
    await wait_until(lambda: process.exit_code is not None, timeout_s)
    process.kill()


async def wait_until(is_done: Callable[[], object], timeout_s: float) -> None:
    end_s = KERNEL.now + timeout_s
    while not is_done() and KERNEL.now < end_s:  # noqa: ASYNC110 - other processes set no events
        await asyncio.sleep(0.02)
