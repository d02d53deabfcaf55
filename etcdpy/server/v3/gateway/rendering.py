"""The proto3 JSON mapping: converts a response to JSON.

The output is that of protobuf's `json_format` with the original field names and no spaces. That
module takes three times as long, because it inspects the descriptor for each value and builds a
dictionary first.
Source: spec/v3/gateway.md section 2.
"""

from binascii import b2a_base64
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from json.encoder import encode_basestring
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

#: The template of a JSON value, and the function that prepares the value for it, if one is needed.
_Format = tuple[bytes, Callable[[Any], bytes] | None]


def render_message(message: Message) -> bytes:
    """Return a message as a JSON object."""
    return _renderer_of(message.DESCRIPTOR)(message)


def render_fields(message: Message) -> list[tuple[str, bytes]]:
    """Return the name and JSON value of each field that is set, in the order of their numbers."""
    fields = []
    for field, value in message.ListFields():
        template, prepare = _format_of(field)
        fields.append((field.name, template % (value if prepare is None else prepare(value))))
    return fields


@cache
def _renderer_of(kind: Descriptor) -> Callable[[Message], bytes]:
    # Filled on first use, because a transaction's type contains itself.
    formats: dict[FieldDescriptor, _Format] = {}

    def render(message: Message) -> bytes:
        members = []
        for field, value in message.ListFields():
            try:
                template, prepare = formats[field]
            except KeyError:
                template, prepare = _format_of(field)
                template = b'"%b":%b' % (field.name.encode(), template)
                formats[field] = template, prepare
            members.append(template % (value if prepare is None else prepare(value)))
        return b"{%b}" % b",".join(members)

    return render


@cache
def _format_of(field: FieldDescriptor) -> _Format:
    template, prepare = _format_of_element(field)
    if not field.is_repeated:
        return template, prepare

    def join(values: Iterable[Any]) -> bytes:
        prepared = values if prepare is None else map(prepare, values)
        return b",".join(map(template.__mod__, prepared))

    return b"[%b]", join


def _format_of_element(field: FieldDescriptor) -> _Format:
    if field.message_type is not None:
        return b"%b", _renderer_of(field.message_type)
    if field.enum_type is not None:
        names = {
            constant.number: b'"%b"' % constant.name.encode() for constant in field.enum_type.values
        }
        return b"%b", lambda number: names.get(number) or b"%d" % number
    return _SCALARS[field.type]


#: The scalar types of etcd's API. JavaScript would round a 64-bit number, so it becomes a string.
_SCALARS: Final[Mapping[int, _Format]] = {
    FieldDescriptor.TYPE_BOOL: (b"%b", lambda flag: b"true" if flag else b"false"),
    FieldDescriptor.TYPE_BYTES: (b'"%b"', lambda data: b2a_base64(data, newline=False)),
    FieldDescriptor.TYPE_INT32: (b"%d", None),
    FieldDescriptor.TYPE_INT64: (b'"%d"', None),
    FieldDescriptor.TYPE_STRING: (b"%b", lambda text: encode_basestring(text).encode()),
    FieldDescriptor.TYPE_UINT32: (b"%d", None),
    FieldDescriptor.TYPE_UINT64: (b'"%d"', None),
}
