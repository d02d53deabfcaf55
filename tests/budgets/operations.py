"""Sends requests to a member in this process, over mutual TLS, and counts the work for each."""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from etcdpy.http.grpc.client_call import ClientCall
from etcdpy.http.grpc.client_connection import ClientConnection
from etcdpy.pb import rpc_pb2
from etcdpy.server.member import admission, member_startup
from etcdpy.server.member.member import Member
from etcdpy.server.monitoring.disk import MeasuredFiles
from etcdpy.server.settings.config import Config
from tests.budgets.counting import FreezableLoop, Work
from tests.harness import raw_http
from tests.harness.secure import Files
from tests.harness.start_up import start_up

#: The median of this many repetitions is reported, which leaves out occasional work such as
#: preallocating the log.
REPETITIONS = 7
#: A member copies to its log in a thread until enough recent writes were fast.
WARM_UP_PUTS = 100
BATCH_SIZE = 16
VALUE = b"v" * 2000


class Client:
    """A connection with a watch on all pods, as an API server has."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._connection = ClientConnection("localhost", is_tls=True)
        self._revisions: dict[bytes, int] = {}
        self._watch = self._connection.begin("/etcdserverpb.Watch/Watch")
        self._event_count = 0

    async def watch(self) -> None:
        pods = {"key": b"/registry/pods/", "range_end": b"/registry/pods0", "prev_kv": True}
        request = rpc_pb2.WatchRequest(create_request=pods)
        self._connection.send(self._watch, request.SerializeToString(), is_last=False)
        while self._watch.next_message() is None:
            await self._exchange(None)

    async def call(self, method: str, request: object, work: Work | None) -> None:
        await self._finish([self._begin(method, request)], 0, work)

    async def update(self, keys: Sequence[bytes], work: Work | None) -> None:
        """Send Kubernetes' conditional Txn for each key, all at once."""
        calls = []
        for key in keys:
            request = rpc_pb2.TxnRequest(
                compare=[
                    {"key": key, "target": "MOD", "mod_revision": self._revisions.get(key, 0)}
                ],
                success=[{"request_put": {"key": key, "value": VALUE}}],
                failure=[{"request_range": {"key": key}}],
            )
            calls.append(self._begin("Txn", request))
        messages = await self._finish(calls, sum(b"/pods/" in key for key in keys), work)
        for key, message in zip(keys, messages, strict=True):
            response = rpc_pb2.TxnResponse.FromString(message)
            assert response.succeeded
            self._revisions[key] = response.header.revision

    def _begin(self, method: str, request) -> ClientCall:
        call = self._connection.begin(f"/etcdserverpb.KV/{method}")
        self._connection.send(call, request.SerializeToString(), is_last=True)
        return call

    async def _finish(self, calls: list[ClientCall], events: int, work: Work | None) -> list[bytes]:
        while events or any(call.status is None for call in calls):
            await self._exchange(work)
            while (message := self._watch.next_message()) is not None:
                events -= len(rpc_pb2.WatchResponse.FromString(message).events)
        results = [call.result() for call in calls]
        assert all(result.status.is_ok for result in results), results
        return [result.message for result in results]

    async def _exchange(self, work: Work | None) -> None:
        """Let the member run until it responds. The client's own work is not counted."""
        self._writer.write(self._connection.take_output())
        with ExitStack() as stack:
            if work is not None:
                stack.enter_context(work.counting())
            received = await self._reader.read(1 << 20)
            if work is not None:
                await work.wait_until_idle()
        assert received, "the member closed the connection"
        self._connection.receive(received)


class V2Client:
    """An HTTP/1 connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def call(self, method: bytes, query: bytes, work: Work) -> None:
        self._writer.write(raw_http.request(method, b"/v2/keys/small" + query, is_last=False))
        with work.counting():
            response = await self._reader.readuntil(
                b"\r\n0\r\n\r\n" if b"wait" in query else b"}\n"
            )
            await work.wait_until_idle()
        assert response.startswith(b"HTTP/1.1 20"), response


async def count_operations(loop: FreezableLoop, directory: Path) -> dict[str, Work]:
    """Return the work of each operation. The member is left running, with its clocks stopped."""
    files = Files.make(directory / "tls")
    port = await _start_member(directory / "data", files)
    context = files.context()
    context.set_alpn_protocols(["h2"])
    client = Client(*await asyncio.open_connection("127.0.0.1", port, ssl=context))
    v2 = V2Client(*await asyncio.open_connection("127.0.0.1", port, ssl=files.context()))
    loop.freeze()
    await client.watch()
    put = rpc_pb2.PutRequest(key=b"/small", value=b"v" * 256)
    pods = [b"/registry/pods/default/pod-%d" % number for number in range(BATCH_SIZE)]
    node = b"/registry/minions/node-1"
    await client.update([node, *pods], None)
    for _ in range(WARM_UP_PUTS):
        await client.call("Put", put, None)
    operations = {
        "Put": lambda work: client.call("Put", put, work),
        "Range": lambda work: client.call("Range", rpc_pb2.RangeRequest(key=node), work),
        "Txn": lambda work: client.update([node], work),
        "watched Txn": lambda work: client.update(pods[:1], work),
        f"{BATCH_SIZE} watched Txns": lambda work: client.update(pods, work),
        "v2 PUT": lambda work: v2.call(b"PUT", b"?value=v", work),
        "v2 GET": lambda work: v2.call(b"GET", b"", work),
        "v2 sorted GET": lambda work: v2.call(b"GET", b"?sorted=true", work),
        "v2 quorum GET": lambda work: v2.call(b"GET", b"?quorum=true", work),
        "v2 long poll": lambda work: v2.call(b"GET", b"?wait=true&waitIndex=1", work),
    }
    found = {}
    for name, operation in operations.items():
        repetitions = [Work() for _ in range(REPETITIONS)]
        for work in repetitions:
            await operation(work)
        found[name] = sorted(repetitions, key=lambda work: work.calls.total())[REPETITIONS // 2]
    event = found["watch event"] = found.pop("watched Txn")
    event.calls.subtract(found["Txn"].calls)
    event.bytecodes.subtract(found["Txn"].bytecodes)
    return found


async def _start_member(data_dir: Path, files: Files) -> int:
    """Start a member as the `etcdpy` command does, and return its client port."""
    admission.LISTEN_MS = 0  # type: ignore[misc]
    config = Config(
        data_dir=str(data_dir),
        listen_client_urls=("https://127.0.0.1:0",),
        listen_peer_urls=("http://127.0.0.1:0",),
        cert_file=str(files.server.cert),
        key_file=str(files.server.key),
        trusted_ca_file=str(files.authority.path),
        client_cert_auth=True,
    )
    tls = member_startup.build_tls(config)
    disk = MeasuredFiles()
    listeners = member_startup.listen(config, ExitStack())
    opened = member_startup.open_data_dir(config, disk)
    state = await start_up(config, opened)
    member = Member(config, state, tls=tls, disk=disk.stats)
    await member.start(listeners)
    while member.v2.cluster_version is None:  # noqa: ASYNC110 - there is no event for it
        await asyncio.sleep(0.005)
    return int(listeners.clients[0].socket.getsockname()[1])
