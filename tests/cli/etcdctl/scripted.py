"""A gRPC server on loopback whose responses a test chooses, and which records the requests.

It stands in for releases of etcd that are not installed, and for servers that hang.
"""

import gc
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import grpc
from google.protobuf.message import Message

from tests.cli.etcdctl.in_process import run
from tests.harness.deadlines import DEADLINE_S
from tests.harness.secure import Files

#: In a list of responses: send nothing more until the client has cancelled the call.
HANG = object()
Responses = Iterable[Message | object]


class Scripted(grpc.GenericRpcHandler):
    """Responds to each `Service/Method` with fixed messages, or those that a function returns."""

    def __init__(self, responses: Mapping[str, Responses | Callable[[bytes], Responses]]) -> None:
        self._responses = responses
        self.requests: dict[str, list[bytes]] = {name: [] for name in responses}
        self.metadata: dict[str, dict[str, str]] = {}  # of the last call of each method
        self.address = self.client_url = ""

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        name = details.method.removeprefix("/etcdserverpb.")
        if name not in self._responses:
            return None

        def respond(requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
            request = next(requests)
            responses = self._responses[name]
            ended = Event()
            self.requests[name].append(request)
            self.metadata[name] = dict(details.invocation_metadata)
            is_active = context.add_callback(ended.set)
            for response in responses(request) if callable(responses) else responses:
                if response is not HANG:
                    yield response.SerializeToString()
                elif is_active:
                    ended.wait(DEADLINE_S)

        return grpc.stream_stream_rpc_method_handler(respond)

    def ctl(self, *args: str, stdin: bytes = b"") -> tuple[int, str, str]:
        """Run etcdctl against this server; return its exit code, stdout and stderr."""
        code, out, err = run(args, {"ETCDCTL_ENDPOINTS": self.address}, stdin, "/")
        gc.collect()  # closes the socket, which a command leaves to the end of its process
        return code, out.decode(), err.decode()


@contextmanager
def scripted(
    responses: Mapping[str, Responses | Callable[[bytes], Responses]],
    tls: Files | None = None,
    *,
    needs_certificate: bool = False,
) -> Iterator[Scripted]:
    """Serve, with the server certificate of `tls` if that is given."""
    handler = Scripted(responses)
    with ThreadPoolExecutor(4) as pool:
        server = grpc.server(pool, [handler])
        if tls is None:
            port = server.add_insecure_port("127.0.0.1:0")
        else:
            pair = tls.server.key.read_bytes(), tls.server.cert.read_bytes()
            roots = tls.authority.path.read_bytes()
            credentials = grpc.ssl_server_credentials([pair], roots, needs_certificate)
            port = server.add_secure_port("127.0.0.1:0", credentials)
        handler.address = f"127.0.0.1:{port}"
        handler.client_url = f"{'http' if tls is None else 'https'}://{handler.address}"
        server.start()
        try:
            yield handler
        finally:
            server.stop(0).wait()
