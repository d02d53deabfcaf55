"""Sends every request of `permissions.py` to one member without credentials, again and again."""

import asyncio
from collections.abc import Awaitable, Iterator
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import urlsplit

from google.protobuf.json_format import MessageToJson

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client import Client
from etcdpy.pb import rpc_pb2
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.recordings import Script
from tests.harness.background import Background
from tests.harness.client import FORM
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Member, wait_until
from tests.integration.auth_setup import REJECTING, REJECTION, REQUESTS, http_requests
from tests.integration.permissions import ROUTES, RPCS, Needs, body_for

#: A file in the member's directory. It exists while requests wait for their responses.
SENT_FILE = "sent"
POLL_S = 0.01
#: The pause after a round in which every request got a response.
PAUSE_S = 0.2
#: A stream never ends, so its first message is its response.
_READ_BYTES = 1 << 20
#: The statuses of a member that is still looking for its cluster.
_NOT_READY = (425, 503)


class Response(NamedTuple):
    request: str
    is_accepted: bool  # although it needs credentials
    content: bytes


class AnonymousClient(Background):
    """Start the member inside the `with` block, and with `flags`.

    A round begins as soon as the client port is open. Its requests are sent together, so they wait
    at a member that is starting, and are the first that it serves.
    """

    def __init__(self, member: Member, secret: bytes) -> None:
        """No response may contain `secret`."""
        super().__init__()
        self._member = member
        self._secret = secret
        metrics_url = f"http://127.0.0.1:{free_port()}"
        self.flags = (f"--listen-metrics-urls={metrics_url}", "--discovery-service")
        self._urls = {"client": member.client_url, "peer": member.peer_url, "metrics": metrics_url}
        self._violations: list[Response] = []
        self._round = 0  # the latest that has begun
        self._whole_round = 0  # the latest in which every request got a response
        self._sent_count = 0

    def check(self) -> None:
        """Wait until a member that serves has responded to every request, and judge all so far."""
        known = self._round
        is_done = lambda: self._violations or self._whole_round > known  # noqa: E731
        wait_until(is_done, DEADLINE_S, "every anonymous request gets a response")
        assert not self._violations, [one.request for one in self._violations]

    def _run(self) -> None:
        asyncio.run(self._keep_sending())

    async def _keep_sending(self) -> None:
        while not self._ending.is_set():
            try:
                _, writer = await self._connect("metrics")  # the port that opens last
            except OSError:
                await asyncio.sleep(POLL_S)
                continue
            writer.close()
            self._round += 1
            responses = await self._send_round()
            self._violations += [
                one for one in responses if one and (one.is_accepted or self._secret in one.content)
            ]
            if all(responses):
                self._whole_round = self._round
            await asyncio.sleep(PAUSE_S if all(responses) else POLL_S)

    async def _send_round(self) -> list[Response | None]:
        client = Client(self._member.client_url)
        self._sent_count = 0
        tasks = [asyncio.ensure_future(one) for one in self._list_requests(client)]
        sent = self._member.directory / SENT_FILE
        responses = asyncio.gather(*tasks)
        while not (responses.done() or self._ending.is_set()):
            if self._sent_count == len(tasks):
                sent.touch()
            await asyncio.wait([responses], timeout=POLL_S)
        sent.unlink(missing_ok=True)
        for task in tasks:
            task.cancel()
        await asyncio.gather(responses, *tasks, return_exceptions=True)
        await client.close()
        return [None if task.cancelled() else task.result() for task in tasks]

    def _list_requests(self, client: Client) -> Iterator[Awaitable[Response | None]]:
        for port, method, path, needs in http_requests():
            has_value = needs is Needs.V2_KEYS and method in ("PUT", "POST")
            yield self._request(port, method, path, body_for(path) * has_value, needs)
        script = Script()
        script.saved["peer_url"] = self._member.peer_url
        prefixes = [path for path, needs in ROUTES["client"].items() if Needs.RPC in needs.values()]
        for path, cases in RPCS.items():
            names = [name for name, target in METHODS.items() if target.path == path]
            for needs, fields in cases:
                message = script.fill(REQUESTS.get(path, rpc_pb2.StatusRequest)(), fields)
                yield self._call(client, path, message.SerializeToString(), needs)
                for route in (f"{prefix}/{name}" for prefix in prefixes for name in names):
                    yield self._request("client", "POST", route, MessageToJson(message), needs)

    def _connect(self, port: str):
        url = urlsplit(self._urls[port])
        return asyncio.open_connection(url.hostname, url.port)

    async def _request(
        self, port: str, method: str, path: str, body: str, needs: Needs
    ) -> Response | None:
        host = urlsplit(self._urls[port]).netloc
        fields = f"Host: {host}\r\nContent-Type: {FORM}\r\nContent-Length: {len(body)}"
        head = f"{method} {path} HTTP/1.0\r\n{fields}\r\n\r\n"
        content = b""
        with suppress(OSError):
            reader, writer = await self._connect(port)
            try:
                writer.write((head + body).encode())
                self._sent_count += 1
                content = await reader.readuntil(b"\r\n\r\n")
                content += await reader.read(_READ_BYTES)
            except asyncio.IncompleteReadError:
                pass
            finally:
                writer.close()
        if not content:
            return None
        status = int(content[9:12])
        is_rejected = status in (*REJECTING.get(needs, (401,)), *_NOT_READY) or _is_rejection(
            content
        )
        return Response(
            f"{method} {path} on the {port} port: {status}",
            needs is not Needs.NOTHING and not is_rejected,
            content,
        )

    async def _call(
        self, client: Client, path: str, message: bytes, needs: Needs
    ) -> Response | None:
        stream = await client.open(path)
        stream.send(message, is_last=True)
        self._sent_count += 1
        content = await stream.receive()
        if content is None:
            if stream.status.code == Code.UNAVAILABLE:
                return None
            content = stream.status.text.encode()
        return Response(path, needs is not Needs.NOTHING and not _is_rejection(content), content)


def _is_rejection(content: bytes) -> bool:
    return REJECTION.search(content.decode(errors="replace")) is not None
