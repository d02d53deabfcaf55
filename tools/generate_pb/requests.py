"""Generates `requests`: a class, a reader and a writer for each KV request that has only scalars.

The code is unrolled and uses literals, because the server runs it for every request.
"""

from collections.abc import Iterator
from typing import NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from tools.generate_pb.schema import Types, go_name, module_head, tag_literal


class _Request(NamedTuple):
    """How a message appears in Python; `arguments` are the fields that its constructor takes."""

    reader: str
    arguments: tuple[str, ...]
    docstring: str
    has_scanner: bool = True


_KEY_RANGE = ("key", "range_end")
_REQUESTS = {
    "PutRequest": _Request(
        "read_put", ("key", "value", "lease"), "Sets a key's value. A `lease` of 0 means no lease."
    ),
    "RangeRequest": _Request(
        "read_range", _KEY_RANGE, "Reads a key range. A `revision` of 0 means the current revision."
    ),
    "DeleteRangeRequest": _Request("read_delete_range", _KEY_RANGE, "Deletes a key range."),
    "CompactionRequest": _Request(
        "read_compaction",
        ("revision",),
        "Discards the history before `revision`. With `physical`, the response waits for that.",
        has_scanner=False,
    ),
}


class _Predicate(NamedTuple):
    """A property that is true if any field is set other than those that are `exempt`."""

    name: str
    exempt: tuple[str, ...]
    docstring: str


#: Fast paths decline a request if its predicate is true. The table lists the fields that do not
#: count, so a new field takes the general path until every fast path handles it.
_PREDICATES = {
    "PutRequest": _Predicate(
        "has_options", ("key", "value", "lease"), "Whether more is set than key, value and lease."
    ),
    "RangeRequest": _Predicate(
        "has_filters",
        (*_KEY_RANGE, "limit", "revision", "sort_order", "sort_target", "serializable",
         "keys_only", "count_only"),
        "Whether a filter is set, which can leave out keys of the range.",
    ),
}  # fmt: skip
#: The enums that become constants, as (message, field, prefix of the constants).
_ENUMS = (
    ("RangeRequest", "sort_order", "SORT_"),
    ("RangeRequest", "sort_target", "BY_"),
    ("Compare", "result", ""),
    ("Compare", "target", "TARGET_"),
    ("Event", "type", "EVENT_"),
)


class _Scalar(NamedTuple):
    """The source for one protobuf type; `read` has a placeholder for the field's name."""

    annotation: str
    default: str
    read: str
    write: str


_SCALARS = {
    FieldDescriptor.TYPE_BYTES: _Scalar("bytes", 'b""', 'reader.bytes("{}")', "bytes_field"),
    FieldDescriptor.TYPE_INT64: _Scalar("int", "0", 'reader.number("{}")', "number_field"),
    FieldDescriptor.TYPE_ENUM: _Scalar("int", "0", 'to_int32(reader.number("{}"))', "number_field"),
    FieldDescriptor.TYPE_BOOL: _Scalar("bool", "False", 'reader.flag("{}")', "number_field"),
}
#: By type: the condition under which a scanner accepts `number`, and the field's value.
_SCANS = {
    FieldDescriptor.TYPE_BYTES: ("", "data[at : at + number]"),
    FieldDescriptor.TYPE_INT64: (" and not number >> 63", "number"),
    FieldDescriptor.TYPE_ENUM: (" and number < 0x80", "number"),
    FieldDescriptor.TYPE_BOOL: ("", "number != 0"),
}

_DOCSTRING = """The KV requests other than transactions, with their readers and writers.

The readers accept fields in any order and skip unknown ones. If a field occurs twice, the last
value counts. Those of frequent requests first try a scanner, which makes no call per field. A
scanner accepts only canonical bytes, and leaves all others and all errors to the reader.
"""
_IMPORTS = """# ruff: noqa: PLR0912
from typing import Final

from etcdpy.pb.base import KeyRangeRequest, V3Request
from etcdpy.pb.wire import MalformedError, Reader, bytes_field, number_field, read_varint, to_int32
"""
#: Reads a one-byte tag and the varint after it, which is either the field's value or its size.
_SCAN_FIELD = """\
    try:
        while at < end:
            tag = data[at]
            number = data[at + 1]
            if number < 0x80:
                at += 2
            else:
                number, at = read_varint(data, at + 1)
            if tag <= last_tag:
                return None
            last_tag = tag"""
_SCAN_END = """\
            else:
                return None
    except (IndexError, MalformedError):
        return None"""


def modules(types: Types) -> dict[str, str]:
    """Return the source of the module, by file name."""
    lines = [module_head(_DOCSTRING), _IMPORTS]
    for message, field, prefix in _ENUMS:
        enum = types[message].fields_by_name[field].enum_type
        assert enum is not None
        lines.append(f"\n# {message}.{field}")
        lines += [f"{prefix}{value.name}: Final = {value.number}" for value in enum.values]
    for name, request in _REQUESTS.items():
        lines += _class(types[name], request)
        if request.has_scanner:
            lines += _scanner(types[name], request)
        lines += _reader(types[name], request)
    return {"requests.py": "\n".join(lines) + "\n"}


def _class(message: Descriptor, request: _Request) -> Iterator[str]:
    has_range = request.arguments == _KEY_RANGE
    scalars = {field.name: _SCALARS[field.type] for field in message.fields}
    own = [name for name in scalars if not (has_range and name in _KEY_RANGE)]
    arguments = [
        f"{name}: {scalars[name].annotation} = {scalars[name].default}"
        for name in request.arguments
    ]
    yield f"class {message.name}({'KeyRangeRequest' if has_range else 'V3Request'}):"
    yield f'    """{request.docstring}"""'
    yield f"    __slots__ = {tuple(sorted(own))}"
    yield f"    def __init__(self, {', '.join(arguments)}) -> None:"
    yield "        self.is_canonical = True"
    if has_range:
        yield "        self.select(key, range_end)"
    for name in own:
        value = name if name in request.arguments else scalars[name].default
        yield f"        self.{name} = {value}"
    if predicate := _PREDICATES.get(message.name):
        terms = [f"self.{name}" for name in scalars if name not in predicate.exempt]
        yield "    @property"
        yield f"    def {predicate.name}(self) -> bool:"
        yield f'        """{predicate.docstring}"""'
        yield f"        return bool({' or '.join(terms)})"
    parts = [
        f"{scalars[field.name].write}({tag_literal(field)}, self.{field.name})"
        for field in message.fields
    ]
    joined = " + ".join(parts) if len(parts) <= 2 else f'b"".join(({", ".join(parts)},))'
    yield "    def encode(self) -> bytes:"
    yield '        """Return the encoded message."""'
    yield f"        return {joined}"


def _scanner_name(request: _Request) -> str:
    return request.reader.replace("read_", "scan_")


def _scanner(message: Descriptor, request: _Request) -> Iterator[str]:
    has_range = request.arguments == _KEY_RANGE
    name = message.name
    yield f"def {_scanner_name(request)}(data: bytes, at: int, end: int) -> {name} | None:"
    yield f'    """Decode the {name} in `data[at:end]`, or return None."""'
    yield f"    request = {name}()"
    yield "    last_tag = 0"
    if has_range:
        yield '    key = range_end = b""'
    yield _SCAN_FIELD
    for at, field in enumerate(message.fields):
        if field.number > 15:  # its tag has two bytes
            continue
        target = field.name if has_range and field.name in _KEY_RANGE else f"request.{field.name}"
        condition, value = _SCANS[field.type]
        tag = tag_literal(field)[4:-1]
        yield f"            {'elif' if at else 'if'} tag == 0x{tag}{condition}:"
        yield f"                {target} = {value}"
        if field.type == FieldDescriptor.TYPE_BYTES:
            yield "                at += number"
    yield _SCAN_END
    if has_range:
        yield "    request.select(key, range_end)"
    yield "    return request if at == end else None"


def _reader(message: Descriptor, request: _Request) -> Iterator[str]:
    has_range = request.arguments == _KEY_RANGE
    name = message.name
    yield f"def {request.reader}(data: bytes) -> {name}:"
    yield f'    """Decode a {name}. Raises: MalformedError."""'
    if request.has_scanner:
        yield f"    if (scanned := {_scanner_name(request)}(data, 0, len(data))) is not None:"
        yield "        return scanned"
    yield f"    request = {name}()"
    yield f'    reader = Reader(data, "{name}")'
    if has_range:
        yield '    key = range_end = b""'
    yield "    while reader.next():"
    yield "        field = reader.field"
    for at, field in enumerate(message.fields):
        target = field.name if has_range and field.name in _KEY_RANGE else f"request.{field.name}"
        yield f"        {'elif' if at else 'if'} field == {field.number}:"
        yield f"            {target} = {_SCALARS[field.type].read.format(go_name(field.name))}"
    yield "        else:"
    yield "            reader.skip()"
    if has_range:
        yield "    request.select(key, range_end)"
    yield "    request.is_canonical = reader.is_canonical"
    yield "    return request"
