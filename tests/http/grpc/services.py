"""gRPC methods for the tests. The request determines the response."""

from collections.abc import Iterator

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError

ECHO, LATE, CHAT, LARGE, BROKEN = (
    f"/test.Service/{name}" for name in ("Echo", "Late", "Chat", "Large", "Broken")
)
PIECE_BYTES = 30_000


class Echo(Method):
    """Responds with the request's message."""

    def on_message(self, call: Call, message: bytes) -> None:
        if message == b"refuse me":
            raise RpcError(Code.FAILED_PRECONDITION, "no: 100 % ä")
        call.reply(message)


class Late(Method):
    """Records calls, and leaves the response to the test."""

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.messages: list[bytes] = []
        self.cancelled_count = 0

    def on_message(self, call: Call, message: bytes) -> None:
        self.calls.append(call)
        self.messages.append(message)

    def on_cancel(self, call: Call) -> None:
        self.cancelled_count += 1


class Chat(Late):
    """Echoes each message of a stream immediately."""

    is_stream = True

    def __init__(self) -> None:
        super().__init__()
        self.resumed_count = 0

    def on_message(self, call: Call, message: bytes) -> None:
        super().on_message(call, message)
        call.send(message)

    def resume_writing(self, call: Call) -> None:
        self.resumed_count += 1


class Large(Method):
    """Responds with the requested number of bytes, generated as the client reads them."""

    def __init__(self) -> None:
        self.made_bytes = 0

    def on_message(self, call: Call, message: bytes) -> None:
        size = int(message)
        call.reply_parts(size, self._pieces(size))

    def _pieces(self, size: int) -> Iterator[bytes]:
        for at in range(0, size, PIECE_BYTES):
            piece = bytes((at // PIECE_BYTES % 256,)) * min(PIECE_BYTES, size - at)
            self.made_bytes += len(piece)
            yield piece


class Broken(Method):
    """Fails as a bug in a handler would."""

    def on_message(self, call: Call, message: bytes) -> None:
        if message == b"size":
            call.reply_parts(7, iter([b"12345"]))
            return
        raise KeyError("a defect")


class Services:
    """One instance of each method."""

    def __init__(self) -> None:
        self.late = Late()
        self.chat = Chat()
        self.large = Large()

    def by_path(self) -> dict[bytes, Method]:
        methods = {
            ECHO: Echo(),
            LATE: self.late,
            CHAT: self.chat,
            LARGE: self.large,
            BROKEN: Broken(),
        }
        return {path.encode(): method for path, method in methods.items()}
