"""With a password, a write waits for the quorum. Its body is limited, and freed with its client."""

import gc
import socket
import struct
import tracemalloc
from contextlib import ExitStack

import pytest

from etcdpy.base.error_texts import TOO_MANY_REQUESTS
from etcdpy.cluster.apply.write_queue import SMALL_BYTES_MAX
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.auth_requests import FAST_HASHES, basic
from tests.harness.blocking_client import BlockingClient
from tests.harness.client import FORM
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import wait_until
from tests.server.v2.asking import ask, begin, error_of, finish
from tests.server.v2.member_thread import MemberThread

LOGIN = basic("root:pw")
VALUE_BYTES = 1_000_000


@pytest.fixture(scope="module")
def member():
    """A member with v2's authentication and no quorum. Its requests time out after 105 s."""
    with MemberThread(*FAST_HASHES, "--election-timeout=50000") as member:
        headers = {"Content-Type": "application/json", "Authorization": LOGIN}
        root = '{"user": "root", "password": "pw"}'
        assert ask(member.port, "PUT", "/v2/auth/users/root", root, headers).status == 201
        assert ask(member.port, "PUT", "/v2/auth/enable").status == 200
        absent = f'{{"peerURLs": ["http://127.0.0.1:{free_port()}"]}}'
        assert ask(member.port, "POST", "/v2/members", absent, headers).status == 201
        yield member


def count_waiting(member):
    backlog = member.call(lambda: member.backend._driver.backlog)
    return backlog.new_reads + backlog.open_reads


def wait_for_count(member, count):
    wait_until(lambda: count_waiting(member) == count, DEADLINE_S, f"{count} writes wait")


def reset(connection):
    """Leave with a TCP reset, which the member cannot take for a half-close."""
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def begin_put(member, size_bytes):
    headers = {"Content-Type": FORM, "Authorization": LOGIN}
    return begin(member.port, "PUT", "/v2/keys/a", b"value=" + b"x" * size_bytes, headers)


def abandon_v2_write(member):
    connection = begin_put(member, VALUE_BYTES)
    wait_for_count(member, 2)
    reset(connection)


def abandon_role_change(member):
    headers = {"Content-Type": "application/json", "Authorization": LOGIN}
    connection = begin(member.port, "PUT", "/v2/auth/roles/a", '{"role": "a"}', headers)
    wait_for_count(member, 1)
    reset(connection)


def abandon_v3_write(member):
    with BlockingClient([member.client_url]) as client:
        stream = client.open("/etcdserverpb.KV/Put", metadata=[(b"token", LOGIN.encode())])
        put = rpc.PutRequest(key=b"a", value=b"x" * VALUE_BYTES)
        stream.send(put.SerializeToString(), is_last=True)

        def send_more():
            client.wait(timeout_s=0)
            return count_waiting(member) == 2

        wait_until(send_more, DEADLINE_S, "the write waits")
        stream.cancel()
        client.wait(timeout_s=0)


def count_values():
    """Return how many traced blocks of memory are as large as a value."""
    gc.collect()
    return sum(trace.size >= VALUE_BYTES for trace in tracemalloc.take_snapshot().traces)


@pytest.mark.parametrize("abandon", [abandon_v2_write, abandon_v3_write])
def test_a_value_is_freed_when_its_client_leaves(member, abandon):
    with ExitStack() as stack:
        stack.callback(wait_for_count, member, 0)
        stack.callback(reset, begin_put(member, 1))  # an older write, which keeps waiting
        wait_for_count(member, 1)
        tracemalloc.start()
        stack.callback(tracemalloc.stop)
        abandon(member)
        wait_until(lambda: not count_values(), DEADLINE_S, "the value is freed")


def test_a_handler_stops_waiting_when_its_client_leaves(member):
    abandon_role_change(member)
    wait_for_count(member, 0)


def test_waiting_writes_count_against_the_limit_of_the_write_queue(member, monkeypatch):
    size_bytes = 2 * SMALL_BYTES_MAX
    monkeypatch.setattr(member.backend.writes, "_bytes_max", size_bytes)
    for _ in range(2):  # the first round's client gives its share back
        large = begin_put(member, size_bytes)
        wait_for_count(member, 1)
        assert error_of(finish(begin_put(member, size_bytes))) == (429, TOO_MANY_REQUESTS)
        small = begin_put(member, 1)
        wait_for_count(member, 2)
        reset(large)
        reset(small)
        wait_for_count(member, 0)
    assert member.backend.writes.reserved_bytes == 0
