"""The Cluster service's member list."""

from etcdpy.pb import rpc_pb2 as rpc
from tests.server.v3.backend import MEMBER_ID, SmallBackend
from tests.server.v3.caller import Caller


def test_the_member_list_is_local_or_linearizable() -> None:
    backend = SmallBackend()
    caller = Caller(backend)
    backend.is_held = True
    waiting = caller.open("Cluster/MemberList", rpc.MemberListRequest(linearizable=True))
    found = caller.call("Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse)
    assert found.header.member_id == MEMBER_ID
    assert found.header.revision == 0
    (member,) = found.members
    assert (member.ID, member.name, member.isLearner) == (MEMBER_ID, "m1", False)
    assert list(member.peerURLs) == ["http://127.0.0.1:2380"]
    assert list(member.clientURLs) == ["http://127.0.0.1:2379"]
    assert waiting not in caller.ended
    backend.complete_reads()
    caller.turn()
    assert caller.response_of(rpc.MemberListResponse, waiting) == found
    broken = (13, "grpc: error unmarshalling request: unexpected EOF")
    assert caller.rejection("Cluster/MemberList", b"\x0a\x05") == broken
