"""Builds the calls of the KV service, apart from transactions and paged reads."""

from typing import Final

from etcdpy.client import results
from etcdpy.client.arguments import (
    to_bytes,
    to_int,
    to_key,
    to_lease_id,
    to_positive,
    to_prefix_range,
)
from etcdpy.client.calls import Call
from etcdpy.client.results import DeleteResult, GetResult, KeyValue, PutResult
from etcdpy.pb import tags
from etcdpy.pb.interval import NO_END
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest
from etcdpy.pb.wire import length_delimited

RANGE_PATH: Final = "/etcdserverpb.KV/Range"
_PUT_PATH: Final = "/etcdserverpb.KV/Put"
_DELETE_PATH: Final = "/etcdserverpb.KV/DeleteRange"
_COMPACT_PATH: Final = "/etcdserverpb.KV/Compact"

#: The `key` and `range_end` of a request.
Span = tuple[bytes, bytes]


def single(key: object) -> Span:
    """Return the span of one key."""
    return to_key(key), b""


def deleted_prefix(prefix: object) -> Span:
    """Return the span of a prefix to delete, which must not be empty."""
    if not to_bytes(prefix, "prefix"):
        raise ValueError(
            'an empty prefix would delete all keys; if you mean that, use delete_range("", None)'
        )
    return to_prefix_range(prefix)


def describe(span: Span) -> str:
    """Return a span in words, for a repr."""
    key, end = span
    if not end:
        return f"key {key!r}"
    if span == to_prefix_range(key):
        return f"prefix {key!r}"
    return f"keys from {key!r}" + ("" if end == NO_END else f" to {end!r}")


def range_request(span: Span, revision: object = None, serializable: bool = False) -> RangeRequest:
    """Return the request that reads a span."""
    request = RangeRequest(*span)
    request.revision = to_positive(revision, "revision")
    request.serializable = bool(serializable)
    return request


def put_request(key: object, value: object, lease: object, prev_kv: bool) -> PutRequest:
    """Return the request that writes a key."""
    request = PutRequest(to_key(key), to_bytes(value, "value"), to_lease_id(lease))
    request.prev_kv = bool(prev_kv)
    return request


def delete_request(span: Span, prev_kv: bool) -> DeleteRangeRequest:
    """Return the request that deletes a span."""
    request = DeleteRangeRequest(*span)
    request.prev_kv = bool(prev_kv)
    return request


def get(key: object, revision: object = None, serializable: bool = False) -> Call[KeyValue | None]:
    """Read one key."""
    if revision is None and not serializable:  # the most frequent call skips the request object
        message = length_delimited(tags.RANGE_REQUEST_KEY, to_key(key))
    else:
        message = range_request(single(key), revision, serializable).encode()
    return Call(RANGE_PATH, message, results.decode_single)


def get_result(key: object, revision: object = None, serializable: bool = False) -> Call[GetResult]:
    """Read one key, together with the revision of the read."""
    request = range_request(single(key), revision, serializable)
    return Call(
        RANGE_PATH, request.encode(), lambda data: results.decode_get(data, request.revision)
    )


def count(span: Span, revision: object = None, serializable: bool = False) -> Call[int]:
    """Count the keys in a span."""
    request = range_request(span, revision, serializable)
    request.count_only = True
    return Call(RANGE_PATH, request.encode(), results.decode_count)


def put(key: object, value: object, lease: object = None, prev_kv: bool = False) -> Call[PutResult]:
    """Write one key."""
    return Call(_PUT_PATH, put_request(key, value, lease, prev_kv).encode(), results.decode_put)


def delete(span: Span, prev_kv: bool = False) -> Call[DeleteResult]:
    """Delete the keys in a span."""
    return Call(_DELETE_PATH, delete_request(span, prev_kv).encode(), results.decode_delete)


def compact(revision: object, physical: bool = False) -> Call[None]:
    """Discard the history before a revision."""
    request = CompactionRequest(to_int(revision, "revision", 1))
    request.physical = bool(physical)
    return Call(_COMPACT_PATH, request.encode(), lambda _: None)
