"""A process calls its own services as others do: answers, streams, ends, and what nobody reads."""

import asyncio

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.local import InProcessServer
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.server import GrpcLimits


class Echo(Method):
    """Says what it hears, and who says it."""

    def on_message(self, call: Call, message: bytes) -> None:
        if message == b"no":
            raise RpcError(Code.NOT_FOUND, "nothing of that")
        names = " ".join(call.certificate_names).encode()
        call.reply(b"%b %b %b" % (message, call.head.token or b"-", names))


class Flood(Method):
    """Sends as much as is taken, until its client leaves."""

    is_endless = True

    def __init__(self) -> None:
        self.sent = 0
        self.is_cut = False

    def on_message(self, call: Call, message: bytes) -> None:
        self.resume_writing(call)

    def resume_writing(self, call: Call) -> None:
        while not call.waiting_bytes:
            call.send(bytes(100_000))
            self.sent += 1

    def on_cancel(self, call: Call) -> None:
        self.is_cut = True


def test_a_call_is_answered_with_the_rights_of_whom_it_is_made_for() -> None:
    async def run() -> None:
        port = InProcessServer({b"/a/b": Echo()}, GrpcLimits(), asyncio.get_running_loop())
        client = port.connect(("ann", "team"))
        answer = await client.call("/a/b", b"hi", metadata=[(b"token", b"t.1")])
        assert answer.message == b"hi t.1 ann team"
        refused = (await client.call("/a/b", b"no")).status
        assert (refused.code, refused.text) == (Code.NOT_FOUND, "nothing of that")
        assert (await client.call("/a/c", b"")).status.code == Code.UNIMPLEMENTED
        client.close()

    asyncio.run(run())


def test_what_nobody_reads_is_bounded_and_ends_with_its_client() -> None:
    async def run() -> None:
        flood = Flood()
        port = InProcessServer({b"/a/b": flood}, GrpcLimits(), asyncio.get_running_loop())
        client = port.connect()
        stream = client.open("/a/b")
        stream.send(b"")
        for _ in range(200):
            await asyncio.sleep(0)
        before = flood.sent
        assert 10 < before < 200
        for _ in range(50):
            assert await stream.receive() == bytes(100_000)
        for _ in range(200):
            await asyncio.sleep(0)
        assert before < flood.sent < before + 200
        assert not flood.is_cut
        client.close()
        assert stream.status is not None
        for _ in range(3):
            await asyncio.sleep(0)
        assert flood.is_cut

    asyncio.run(run())
