"""Messages without protobuf are those of the .proto files."""

from google.protobuf.descriptor import FieldDescriptor

from etcdpy.ctl import admin_messages, messages
from etcdpy.ctl.messages import Answer, Message
from etcdpy.pb import rpc_pb2

#: Whose names are other ones there; several serve for requests that begin alike.
NAMES = {
    "Header": ["ResponseHeader"],
    "RangeAnswer": ["RangeResponse"],
    "PutAnswer": ["PutResponse"],
    "DeleteAnswer": ["DeleteRangeResponse"],
    "OneAnswer": ["ResponseOp"],
    "TxnAnswer": ["TxnResponse"],
    "WatchCreate": ["WatchCreateRequest"],
    "WatchProgress": ["WatchProgressRequest"],
    "WatchRequest": ["WatchRequest"],
    "WatchAnswer": ["WatchResponse"],
    "LeaseGrant": ["LeaseGrantRequest"],
    "LeaseRequest": ["LeaseTimeToLiveRequest"],
    "LeaseAnswer": ["LeaseGrantResponse", "LeaseKeepAliveResponse"],
    "LeaseTimeAnswer": ["LeaseTimeToLiveResponse"],
    "Lease": ["LeaseStatus"],
    "LeasesAnswer": ["LeaseLeasesResponse"],
    "Member": ["Member"],
    "MemberList": ["MemberListRequest"],
    "MemberAdd": ["MemberAddRequest"],
    "MemberRequest": ["MemberUpdateRequest"],
    "MembersAnswer": [
        "MemberListResponse",
        "MemberRemoveResponse",
        "MemberUpdateResponse",
        "MemberPromoteResponse",
    ],
    "MemberAddAnswer": ["MemberAddResponse"],
    "AlarmRequest": ["AlarmRequest"],
    "Alarm": ["AlarmMember"],
    "AlarmsAnswer": ["AlarmResponse"],
    "StatusAnswer": ["StatusResponse"],
    "DowngradeInfo": ["DowngradeInfo"],
    "DowngradeRequest": ["DowngradeRequest"],
    "DowngradeResponse": ["DowngradeResponse"],
    "HashRequest": ["HashKVRequest"],
    "HashAnswer": ["HashKVResponse"],
    "SnapshotAnswer": ["SnapshotResponse"],
    "MoveLeader": ["MoveLeaderRequest"],
    "Login": ["AuthenticateRequest", "AuthUserChangePasswordRequest"],
    "AuthStatusAnswer": ["AuthStatusResponse"],
    "UserAdd": ["AuthUserAddRequest"],
    "Name": ["AuthUserGetRequest", "AuthUserDeleteRequest", "AuthRoleAddRequest"],
    "UserRole": ["AuthUserRevokeRoleRequest"],
    "RolesAnswer": ["AuthUserGetResponse", "AuthRoleListResponse"],
    "UsersAnswer": ["AuthUserListResponse"],
    "RoleGrant": ["AuthRoleGrantPermissionRequest"],
    "RoleRequest": ["AuthRoleRevokePermissionRequest"],
    "RoleAnswer": ["AuthRoleGetResponse"],
}
KINDS = {
    FieldDescriptor.TYPE_INT64: "int64",
    FieldDescriptor.TYPE_ENUM: "int64",
    FieldDescriptor.TYPE_UINT64: "uint64",
    FieldDescriptor.TYPE_UINT32: "uint64",
    FieldDescriptor.TYPE_BOOL: "bool",
    FieldDescriptor.TYPE_BYTES: "bytes",
    FieldDescriptor.TYPE_STRING: "string",
    FieldDescriptor.TYPE_MESSAGE: "message",
}


def test_fields_are_those_of_the_proto_files() -> None:
    for name, theirs in NAMES.items():
        ours = getattr(messages, name, None) or getattr(admin_messages, name)
        for their in theirs:
            fields = getattr(rpc_pb2, their).DESCRIPTOR.fields_by_number
            for number, field, kind in ours.fields:
                one = kind[0] if isinstance(kind, tuple) else kind
                shown = one if isinstance(one, str) else "message"
                assert (fields[number].name, KINDS[fields[number].type]) == (field, shown)
                assert fields[number].is_repeated == isinstance(kind, tuple)


def test_no_message_is_left_out() -> None:
    known = {*NAMES, "KeyValue", "Event", "Answer", "Message", "UserOptions", "Permission"}
    for module in (messages, admin_messages):
        found = {name for name, one in vars(module).items() if _is_message(one)}
        assert found <= known


def _is_message(one: object) -> bool:
    return isinstance(one, type) and issubclass(one, Message)


def test_what_is_written_is_read() -> None:
    theirs = rpc_pb2.RangeResponse(more=True, count=2**40)
    theirs.header.cluster_id = 2**64 - 1
    theirs.header.revision = -1
    theirs.kvs.add(key=b"a", value=b"\0", lease=-5)
    theirs.kvs.add(key=b"b")
    data = theirs.SerializeToString()
    ours = messages.RangeAnswer.read(data)
    assert (ours.header.cluster_id, ours.header.revision) == (2**64 - 1, -1)
    assert [(kv.key, kv.value, kv.lease) for kv in ours.kvs] == [(b"a", b"\0", -5), (b"b", b"", 0)]
    assert ours.encode() == data
    assert Answer.read(b"").header.revision == 0
