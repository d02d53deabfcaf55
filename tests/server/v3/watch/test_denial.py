"""A watch that loses its permission is silent at once, although it ends in a later iteration."""

from itertools import count

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.watch.blocked import WATCHES_PER_SLICE
from tests.server.v3.auth.auth_member import DENIED, AuthMember
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import Watching, put


@pytest.fixture
def member():
    """A member whose scheduler has time for one step in each iteration."""
    member = AuthMember()
    member.caller = Caller(member.backend, count().__next__)
    for key in (b"a", b"b"):
        grant = rpc.AuthRoleGrantPermissionRequest(name="a", perm={"key": key})
        member.do("Auth/RoleGrantPermission", grant, member.root)
    return member


def watch(member, *keys):
    stream = Watching(member.caller, member.user)
    for key in keys:
        stream.create(key)
    assert [response.cancel_reason for response in stream.receive()] == [""] * len(keys)
    return stream


def revoke_and_write(member):
    revoke = rpc.AuthRoleRevokePermissionRequest(role="a", key=b"a")
    member.do("Auth/RoleRevokePermission", revoke, member.root)
    member.caller.watches.recheck()
    put(member.backend, b"a", b"b")


def test_streams_end_in_turns_and_without_an_event(member):
    streams = [watch(member, b"a") for _ in range(10)]
    revoke_and_write(member)
    assert member.backend.kv_machine.metrics.watches_count > 5
    member.caller.turn()
    for stream in streams:
        assert stream.receive() == []
        assert member.caller.status(stream.number) == DENIED


def test_the_watches_of_one_stream_end_in_turns_and_without_an_event(member):
    denied_count = 2 * WATCHES_PER_SLICE + 1
    stream = watch(member, b"b", *[b"a"] * denied_count)
    revoke_and_write(member)
    assert member.backend.kv_machine.metrics.watches_count > WATCHES_PER_SLICE
    member.caller.turn()
    responses = stream.receive()
    assert [event.kv.key for response in responses for event in response.events] == [b"b"]
    cancelled = [response.watch_id for response in responses if response.canceled]
    assert cancelled == list(range(1, denied_count + 1))
