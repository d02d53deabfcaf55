"""A bug in a member's background work stops the member, but a bug in one request does not."""

import socket
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player
from tests.harness.prelude import PreludeMember
from tests.harness.process import Kind

pytestmark = [pytest.mark.slow, pytest.mark.interpreted]

BUGS = """
    from etcdpy.http.http1.connection import Connection
    from etcdpy.mvcc.compaction import Sweeper

    def sweep(self, changes_max):
        raise ValueError("bug in the sweeper")

    def take_events(self, receiver, original=Connection._process_events):
        is_next = receiver.unread_bytes == len(b"GET /bug HTTP/1.0\\r\\n\\r\\n")
        if is_next and self._exchange is None:
            raise ValueError("bug in a request")
        original(self, receiver)

    Sweeper.sweep = sweep
    Connection._process_events = take_events
"""


def test_a_failed_request_is_survived_and_a_failed_sweep_is_not(tmp_path: Path) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path) as member:
        member.prelude = BUGS
        member.start()
        with socket.create_connection(("127.0.0.1", member.client_port), 30) as client:
            put = b"PUT /v2/keys/a HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n"
            client.sendall(put + b"GET /bug HTTP/1.0\r\n\r\n")
            assert client.makefile("rb").read().count(b"HTTP/1.") == 1
        assert "bug in a request" in member.wait_for_log("failed to read a pipelined request")
        with Player(member.client_url) as player:
            for _ in range(3):
                player.ask("/etcdserverpb.KV/Put", rpc.PutRequest(key=b"k").SerializeToString())
            compact = rpc.CompactionRequest(revision=4).SerializeToString()
            with suppress(Exception):  # the member may exit before it responds
                player.ask("/etcdserverpb.KV/Compact", compact)
        assert member.wait_exit() == 1
        assert "exiting after an unexpected error" in member.log_text()
        assert "bug in the sweeper" in member.log_text()
        member.prelude = ""
        assert member.start().request("GET", "/v2/keys/a").status == 200
