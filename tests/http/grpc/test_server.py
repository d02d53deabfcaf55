"""Each event loop iteration sends a bounded amount of queued data, for which clients take turns."""

from unittest import mock

import pytest

from etcdpy.http.grpc.server import BULK_BYTES_MAX, GrpcServer
from tests.http.grpc.client import Loop

pytestmark = pytest.mark.interpreted  # it replaces the senders

PIECE_BYTES = BULK_BYTES_MAX // 2


class Sender:
    """Sends one piece per flush, and appends its client to `sent`."""

    def __init__(self, server, sent, client, pieces_count):
        self.server = server
        self.sent = sent
        self.client = client
        self.ready = {number: mock.Mock() for number in range(pieces_count)}
        self.origin = mock.Mock(v3_client=lambda _: client)
        self.transport = mock.Mock()
        self.window = 1 << 30
        self.can_send = True
        self.is_waiting_for_turn = False
        server.flush_soon(self)

    def flush(self):
        if self.client == "broken":
            raise OSError("the write fails")
        if self.ready and not self.is_waiting_for_turn:
            self.ready.popitem()
            self.window -= PIECE_BYTES
            self.sent.append(self.client)
            if self.ready:
                self.server.flush_soon(self)


@pytest.mark.parametrize("pieces_count", [1, 20])
def test_many_connections_get_no_more_than_one_of_another_client(pieces_count):
    loop = Loop()
    sent = []
    server = GrpcServer(mock.Mock(), None, loop)
    for _ in range(2):
        sent.clear()
        for client in "aaaaaaaaab":
            Sender(server, sent, client, pieces_count)
        for iteration in range(1, 5 * pieces_count + 1):
            loop.turn()
            assert len(sent) == 2 * iteration
        assert "b" not in sent[3 * pieces_count + 2 :]
        loop.turn()
        assert not loop.turn()


@pytest.mark.parametrize("pieces_count", [0, 1])
def test_a_failed_write_closes_only_its_connection(pieces_count):
    loop = Loop()
    sent = []
    server = GrpcServer(mock.Mock(), None, loop)
    broken = Sender(server, sent, "broken", pieces_count)
    other = Sender(server, sent, "a", 1)
    loop.turn()
    assert (broken.transport.abort.called, other.transport.abort.called) == (True, False)
    assert sent == ["a"]
