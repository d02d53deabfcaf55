"""Servers that misbehave on purpose, for tests of the clients."""

import socket
import threading
from contextlib import contextmanager

from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.server import GrpcConfig
from tests.http.server import ServerThread

GET = "/etcdserverpb.KV/Range"
PUT = "/etcdserverpb.KV/Put"
WATCH = "/etcdserverpb.Watch/Watch"


class Scripted(Method):
    """Rejects its first calls with the given errors, then responds with `response`."""

    def __init__(self, *errors, response=b"", **options):
        self.errors = list(errors)
        self.response = response
        self.heads = []
        self._thread = ServerThread(
            grpc=GrpcConfig({path.encode(): self for path in (GET, PUT, WATCH)}), **options
        )

    @property
    def address(self):
        return f"127.0.0.1:{self._thread.port}"

    def on_message(self, call, message):
        self.heads.append(call.head)
        if self.errors:
            raise RpcError(*self.errors.pop(0))
        call.reply(self.response)

    @contextmanager
    def hanging(self):
        """Block the server's event loop, like SIGSTOP."""
        is_blocked = threading.Event()
        is_released = threading.Event()
        self._thread._loop.call_soon_threadsafe(lambda: (is_blocked.set(), is_released.wait()))
        is_blocked.wait()
        try:
            yield
        finally:
            is_released.set()

    def __enter__(self):
        self._thread.__enter__()
        return self

    def __exit__(self, *details):
        self._thread.__exit__(*details)


@contextmanager
def silent_address():
    """Yield an address at which the kernel accepts connections and no server reads them."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"
