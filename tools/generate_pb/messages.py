"""Generates the modules of `messages`: classes that list their fields for a table-driven codec."""

from collections.abc import Iterator

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from tools.generate_pb.schema import Types, go_name, module_head

#: Each module's subject and messages. The messages that their fields refer to are added.
_MODULES = {
    "kv": (
        "the KV service, except the requests in `pb.requests` and `pb.txn`",
        "ResponseHeader RangeStreamResponse TxnResponse",
    ),
    "watch": ("the Watch service", "WatchRequest WatchResponse"),
    "lease": (
        "the Lease service",
        """LeaseGrantRequest LeaseGrantResponse LeaseRevokeRequest LeaseKeepAliveResponse
        LeaseTimeToLiveRequest LeaseTimeToLiveResponse LeaseLeasesRequest LeaseLeasesResponse""",
    ),
    "cluster": (
        "the Cluster service",
        """MemberAddRequest MemberAddResponse MemberRemoveRequest MemberRemoveResponse
        MemberUpdateRequest MemberUpdateResponse MemberListRequest MemberListResponse""",
    ),
    "maintenance": (
        "the Maintenance service",
        """AlarmRequest AlarmResponse StatusResponse HashKVRequest HashKVResponse SnapshotResponse
        MoveLeaderRequest DowngradeRequest DowngradeResponse""",
    ),
    "auth": (
        "the Auth service",
        """AuthStatusResponse AuthUserAddRequest AuthUserGetRequest AuthUserGetResponse
        AuthUserListResponse AuthUserDeleteRequest AuthUserChangePasswordRequest
        AuthUserGrantRoleRequest AuthUserRevokeRoleRequest AuthRoleAddRequest AuthRoleGetRequest
        AuthRoleGetResponse AuthRoleListResponse AuthRoleDeleteRequest
        AuthRoleGrantPermissionRequest AuthRoleRevokePermissionRequest""",
    ),
    "api_status": (
        "etcdpy's own calls",
        "ApiStatusResponse ActivityRequest ActivityResponse ResizeRequest ResizeResponse",
    ),
    "kubernetes": ("objects that Kubernetes stores", "Envelope KubernetesObject ObjectMeta"),
}
#: The kind, the annotation and the default of each scalar type.
_SCALARS = {
    FieldDescriptor.TYPE_BOOL: ("BOOL", "bool", "False"),
    FieldDescriptor.TYPE_BYTES: ("BYTES", "bytes", 'b""'),
    FieldDescriptor.TYPE_ENUM: ("INT", "int", "0"),
    FieldDescriptor.TYPE_INT64: ("INT", "int", "0"),
    FieldDescriptor.TYPE_STRING: ("TEXT", "str", '""'),
    FieldDescriptor.TYPE_UINT32: ("UINT", "int", "0"),
    FieldDescriptor.TYPE_UINT64: ("UINT", "int", "0"),
}
#: Fields that etcdctl never uses, and that the codec cannot express: one is recursive, one packed.
_OMITTED = ("ResponseOp.response_txn", "WatchCreateRequest.filters")
#: A missing message reads as an empty one, except in a oneof and in these fields, where it is None.
_OPTIONAL = ("prev_kv",)
#: Source that is appended to a class.
_APPENDED = {
    "ResponseHeader": '''
class Response(Message):
    """The base of all responses with a header, and the class of those that have nothing else."""
    header: ResponseHeader = ResponseHeader()
    fields: ClassVar[Fields] = ((1, "header", ResponseHeader),)
''',
    "RangeResponse": '''
    @property
    def size_bytes(self) -> int:
        """The approximate size of the keys and values."""
        return sum([len(kv.key) + len(kv.value) for kv in self.kvs])
''',
}
_IMPORTS = """from collections.abc import Sequence
from typing import ClassVar

from etcdpy.pb.messages import BOOL, BYTES, INT, TEXT, UINT, Fields, FlatMessage, Message
"""


def modules(types: Types) -> dict[str, str]:
    """Return the source of each module, by file name."""
    sources = {}
    homes = dict[str, str]()
    for module, (subject, names) in _MODULES.items():
        lines = [module_head(f"The messages of {subject}."), _IMPORTS]
        # ruff removes the imports that a module does not use.
        lines += [f"from etcdpy.pb.messages.{home} import {name}" for name, home in homes.items()]
        homes["Response"] = "kv"
        for name in names.split():
            for message in _with_dependencies(types[name]):
                if message.name not in homes:
                    homes[message.name] = module
                    lines += _class(message)
        sources[f"messages/{module}.py"] = "\n".join(lines) + "\n"
    return sources


def _fields(message: Descriptor) -> list[FieldDescriptor]:
    return [field for field in message.fields if f"{message.name}.{field.name}" not in _OMITTED]


def _with_dependencies(message: Descriptor) -> Iterator[Descriptor]:
    """Yield the messages that a message refers to, and then the message itself."""
    for field in _fields(message):
        if field.message_type is not None:
            yield from _with_dependencies(field.message_type)
    yield message


def _class(message: Descriptor) -> Iterator[str]:
    fields = _fields(message)
    rows = []
    base = "Response" if "header" in message.fields_by_name else "Message"
    yield f"class {message.name}({'FlatMessage' if message.name == 'KeyValue' else base}):"
    yield f'    """The protobuf message `{message.full_name.removeprefix("etcdpy.")}`."""'
    for oneof in message.oneofs:
        yield f'    choice = "{go_name(oneof.name)}"'
    for field in fields:
        kind, annotation, default = _describe(field)
        rows.append(f'({field.number}, "{field.name}", {kind}),')
        if field.name != "header":
            yield f"    {field.name}: {annotation} = {default}"
    if rows:
        yield f"    fields: ClassVar[Fields] = ({' '.join(rows)})"
    yield _APPENDED.get(message.name, "")


def _describe(field: FieldDescriptor) -> tuple[str, str, str]:
    """Return the source of a field's kind, annotation and default."""
    if field.message_type is None:
        kind, annotation, default = _SCALARS[field.type]
    else:
        kind = annotation = field.message_type.name
        default = f"{kind}()"
    if field.is_repeated:
        assert annotation not in ("int", "bool"), f"{field.full_name} is packed"
        return f"({kind},)", f"Sequence[{annotation}]", "()"
    if field.containing_oneof or (field.message_type and field.name in _OPTIONAL):
        return kind, f"{annotation} | None", "None"
    return kind, annotation, default
