"""The streaming calls of recorded scenarios."""

import queue
import time
from collections.abc import Callable, Iterable
from threading import Thread
from typing import Any

import grpc
from google.protobuf.message import Message

from tests.conformance.v3.recordings import Script
from tests.harness.deadlines import scaled

#: How long to wait for an expected response, and for one that should not come. If the latter
#: arrives late, it shows up in the next step.
PATIENCE_S = scaled(20)
QUIET_S = 0.05


class Stream:
    """A streaming call whose responses are read in the background."""

    def __init__(
        self,
        channel: grpc.Channel,
        path: str,
        kinds: tuple[type[Message], type[Message]],
        metadata: tuple[tuple[str, str], ...] = (),
    ) -> None:
        """`kinds` are the request and response classes."""
        self.request, response = kinds
        self._sent: queue.Queue[bytes | None] = queue.Queue()
        self._received: queue.Queue[Message | dict[str, Any]] = queue.Queue()
        decode: Callable[[bytes], Message] = response.FromString
        call = channel.stream_stream(path, bytes, decode)
        self._call: Any = call(iter(self._sent.get, None), metadata=metadata)
        Thread(target=self._read, args=(self._call,), daemon=True).start()

    def _read(self, answers: Iterable[Message]) -> None:
        try:
            for message in answers:
                self._received.put(message)
            self._received.put({"end": {"code": "OK"}})
        except grpc.RpcError as error:
            status: Any = error
            self._received.put({"end": {"code": status.code().name, "message": status.details()}})

    def send(self, message: Message) -> None:
        """Send a message."""
        self._sent.put(message.SerializeToString())

    def close(self) -> None:
        """Half-close the stream."""
        self._sent.put(None)

    def cancel(self) -> None:
        """Cancel the call."""
        self.close()
        self._call.cancel()

    def receive(self, deadline_s: float = PATIENCE_S) -> Any:
        """Return the next response, a dict with the final status, or None after the deadline."""
        try:
            return self._received.get(timeout=max(0.0, deadline_s))
        except queue.Empty:
            return None

    def receive_step(self, script: Script, step: dict[str, Any]) -> list[Any]:
        """Return up to the highest recorded number of responses, in the format of the recordings.

        If none was recorded, wait briefly for an unexpected one.
        """
        received: list[Any] = []
        expected = step["answer"]
        deadline_s = time.monotonic() + (PATIENCE_S if expected else QUIET_S)
        accepted = [expected, *step.get("or", ())]
        while not received or (
            received not in accepted and len(received) < max(map(len, accepted))
        ):
            message = self.receive(deadline_s - time.monotonic())
            if message is None:
                break
            if isinstance(message, dict):
                received.append(message)
                break
            received.append(script.show(message, step.get("mask", ()), step.get("sort", ())))
        if step.get("unordered"):
            received.sort(key=lambda response: int(response.get("watch_id", 0)))
        return received
