"""A minimal gRPC client on a real socket."""

import socket

import h2.connection
import h2.events
import h2.settings


class Caller:
    """Makes calls over a socket."""

    def __init__(self, sock: socket.socket, portion_bytes: int = 1 << 20) -> None:
        self._sock = sock
        self._portion_bytes = portion_bytes
        self._h2 = h2.connection.H2Connection()
        self._h2.initiate_connection()

    def open_windows(self) -> None:
        """Open all windows."""
        self._h2.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: 2**30})
        self._h2.increment_flow_control_window(2**30)

    def begin(self, path: str, message: bytes, *, is_last: bool = True) -> None:
        stream = self._h2.get_next_available_stream_id()
        head = [(":method", "POST"), (":path", path), (":scheme", "http"), (":authority", "x")]
        self._h2.send_headers(stream, [*head, ("content-type", "application/grpc")])
        data = b"\0" + len(message).to_bytes(4, "big") + message
        self._h2.send_data(stream, data, end_stream=is_last)
        data = self._h2.data_to_send()
        for at in range(0, len(data), self._portion_bytes):
            self._sock.sendall(data[at : at + self._portion_bytes])

    def wait_for(self, kind: type[h2.events.Event]) -> list[h2.events.Event]:
        """Return the events received up to one of this kind, or until the connection closes."""
        events: list[h2.events.Event] = []
        while not any(isinstance(event, kind) for event in events):
            data = self._sock.recv(1 << 16)
            if not data:
                break
            events += self._h2.receive_data(data)
        return events

    def call(self, path: str, message: bytes) -> bytes:
        self.begin(path, message)
        events = self.wait_for(h2.events.StreamEnded)
        parts = [event.data for event in events if isinstance(event, h2.events.DataReceived)]
        return b"".join(part or b"" for part in parts)[5:]
