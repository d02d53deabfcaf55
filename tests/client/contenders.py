"""Helpers for the tests of leases, locks and elections."""

import signal
import socket
import threading
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def in_background(function, *args, **kwargs):
    """Call a function in a thread, and return a future of its result."""
    future = Future()

    def run():
        try:
            future.set_result(function(*args, **kwargs))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def queue_of(client, name):
    """Return the keys of a lock or an election, oldest first."""
    return sorted(client.get_prefix(f"{name}/"), key=lambda one: one.create_revision)


def wait_for_queue(client, name, length):
    wait_until(
        lambda: client.count_prefix(f"{name}/") == length, DEADLINE_S, f"{length} contenders"
    )
    return queue_of(client, name)


def revoke(client, lease_id):
    """Revoke a lease without its owner's knowledge."""
    client.attach_lease(lease_id, keep_alive=False).revoke()


@contextmanager
def stopped(member):
    member.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        member.send_signal(signal.SIGCONT)


class Relay:
    """A TCP relay to a member that disturbs requests which contain `marker`.

    While `lost_count` is positive, such a request is delivered but its connection is closed instead
    of passing on the response. With `is_delaying`, it is held back until `deliver` is called.
    """

    def __init__(self, url, marker):
        self.lost_count = 0
        self.is_delaying = False
        self._marker = marker.encode()
        self._target = ("127.0.0.1", urlsplit(url).port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = [self._listener]
        self._losing = set()
        self._delayed = []
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        in_background(self._accept)

    def deliver(self):
        """Send the delayed requests."""
        assert self._delayed
        for server, data in self._delayed:
            server.sendall(data)

    def close(self):
        for one in self._sockets:
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()

    def _accept(self):
        while True:
            client, _ = self._listener.accept()
            server = socket.create_connection(self._target)
            self._sockets += [client, server]
            in_background(self._forward_requests, client, server)
            in_background(self._forward_responses, client, server)

    def _forward_requests(self, client, server):
        while data := client.recv(1 << 16):
            if self._marker in data and self.is_delaying:
                self._delayed.append((server, data))
                client.shutdown(socket.SHUT_RDWR)
                return
            if self._marker in data and self.lost_count > 0:
                self.lost_count -= 1
                self._losing.add(client)
            server.sendall(data)

    def _forward_responses(self, client, server):
        while data := server.recv(1 << 16):
            if client not in self._losing:
                client.sendall(data)
            elif self._marker in data:
                client.shutdown(socket.SHUT_RDWR)
                return
