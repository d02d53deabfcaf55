"""Generates `tags` and `field_numbers`, the constants for hand-written encoders and decoders."""

from collections.abc import Callable

from google.protobuf.descriptor import FieldDescriptor

from tools.generate_pb.schema import Types, constant_name, module_head, tag_literal

#: Only these messages get constants, because every start of etcdctl loads both modules.
_MESSAGES = """
    ResponseHeader KeyValue Event RangeResponse RangeStreamResponse PutResponse DeleteRangeResponse
    RangeRequest PutRequest Compare RequestOp ResponseOp TxnRequest TxnResponse
    WatchRequest WatchCreateRequest WatchResponse
    LeaseGrantRequest LeaseKeepAliveRequest LeaseKeepAliveResponse LeaseTimeToLiveResponse
    LeaseStatus LeaseLeasesResponse Lease AlarmMember AuthenticateRequest AuthenticateResponse
    LeaseCommand AlarmCommand AuthCommand SnapshotResponse
    HealthCheckRequest HealthCheckResponse HealthListResponse HealthEntry KubernetesObject
"""
_TAGS = """The encoded tag of each field, named MESSAGE_FIELD, for the writers in `wire`.

A tag holds the field's number and wire type.
"""
_NUMBERS = "The number of each field, named MESSAGE_FIELD, to compare with `wire.Reader.field`."


def modules(types: Types) -> dict[str, str]:
    """Return the source of both modules, by file name."""
    tags = _module(types, _TAGS, tag_literal)
    tags += "\n# The tags of KeyValue as integers, to compare with one byte of a message.\n"
    for field in types["KeyValue"].fields:
        name = f"KEY_VALUE_{constant_name(field.name)}_BYTE"
        tags += f"{name}: Final = 0x{tag_literal(field)[4:-1]}\n"
    return {
        "tags.py": tags,
        "field_numbers.py": _module(types, _NUMBERS, lambda field: str(field.number)),
    }


def _module(types: Types, docstring: str, value_of: Callable[[FieldDescriptor], str]) -> str:
    lines = [module_head(docstring), "from typing import Final"]
    names = set()
    for message in _MESSAGES.split():
        lines.append("")
        for field in types[message].fields:
            name = f"{constant_name(message)}_{constant_name(field.name)}"
            assert name not in names, f"two fields would be named {name}"
            names.add(name)
            lines.append(f"{name}: Final = {value_of(field)}")
    return "\n".join(lines) + "\n"
