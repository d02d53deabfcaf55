"""Render the keys API's events and errors as JSON, converting internal paths to client paths.

These functions must not recurse, because a tree can be 10,000 levels deep.
Source: spec/v2/keys.md section 8, spec/v2/errors.md.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from etcdpy.base.error_texts import ERROR_TEXTS
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.gojson.writer import encode_time, quote
from etcdpy.tree.event import ACTIONS, GET, Event, NodeView
from etcdpy.tree.frozen_listing import Row
from etcdpy.tree.paths import KEYS_ROOT

_KEYS_ROOT_SIZE: Final = len(KEYS_ROOT)

_ERROR_HEADS = {
    code: b'{"errorCode":%d,"message":%b,' % (code, quote(text.message.encode()))
    for code, text in ERROR_TEXTS.items()
}
_EVENT_HEADS: Final = {
    action: b'{"action":"%b","node":' % action.encode() for action in (GET, *ACTIONS)
}
_VALUE = b'{"action":"get","node":{"key":"%b","value":%b,"modifiedIndex":%d,"createdIndex":%d}}\n'
_FILE: Final = b'{"key":%b,"value":%b,"modifiedIndex":%d,"createdIndex":%d}'
_EXPIRING_FILE: Final = (
    b'{"key":%b,"value":%b,"expiration":"%b","ttl":%d,"modifiedIndex":%d,"createdIndex":%d}'
)
_ACTION_ONLY = b'{"action":"%b"}\n'


def render_event(event: Event) -> bytes:
    """Return the event's JSON object and its newline."""
    head = _EVENT_HEADS[event.action]
    prev_node = event.prev_node
    if prev_node is None:
        return b"%b%b}\n" % (head, render_node(event.node))
    return b'%b%b,"prevNode":%b}\n' % (head, render_node(event.node), render_node(prev_node))


def render_read(file: NodeView) -> bytes:
    """Return the response body for the read of a file."""
    return b"%b%b}\n" % (_EVENT_HEADS[GET], render_node(file))


def render_value(key: bytes, value: bytes, modified_index: int, created_index: int) -> bytes:
    """Render the read of a permanent file. This is a faster equivalent of `render_read`.

    `key` is the client's path, and must need no JSON escaping.
    """
    return _VALUE % (key, quote(value), modified_index, created_index)


def render_action(event: Event) -> bytes:
    """Return the response body of a write with noValueOnSuccess."""
    return _ACTION_ONLY % event.action.encode()


def render_error(error: EtcdError) -> bytes:
    """Return the error's JSON object and its newline."""
    head = _ERROR_HEADS[error.code]
    cause = error.cause.removeprefix(KEYS_ROOT)
    if cause:
        return b'%b"cause":%b,"index":%d}\n' % (head, quote(cause), error.index)
    return b'%b"index":%d}\n' % (head, error.index)


def render_node(node: NodeView) -> bytes:
    """Return the node's JSON object."""
    key, value, _, expiration_ns, ttl_s, modified_index, created_index = node
    if value is not None:  # a file, rendered in one step unless it omits a `ttl` of 0
        name = quote(key[_KEYS_ROOT_SIZE:])
        if expiration_ns is None:
            return _FILE % (name, quote(value), modified_index, created_index)
        if ttl_s:
            ends = encode_time(expiration_ns)
            return _EXPIRING_FILE % (name, quote(value), ends, ttl_s, modified_index, created_index)
    return b"{%b%b}" % (_head_of(node), _tail_of(node))


def render_rows(rows: Iterable[Row]) -> Iterator[bytes]:
    """Render the response to the read of a directory, piece by piece.

    An empty piece means that work was done without producing output.
    """
    yield _EVENT_HEADS[GET]
    opened: list[NodeView] = []
    before = b""  # the separator to emit before the next node
    for shown, is_open in rows:
        if shown is None:
            if is_open:
                yield b""
                continue
            end = b"" if before is _BEFORE_FIRST else b"]"
            yield b"%b%b}" % (end, _tail_of(opened.pop()))
        elif is_open:
            yield b"%b{%b" % (before, _head_of(shown))
            opened.append(shown)
            before = _BEFORE_FIRST
            continue
        else:
            yield before + render_node(shown)
        before = b","
    yield b"}\n"


_BEFORE_FIRST = b',"nodes":['


def _head_of(node: NodeView) -> bytes:
    """Return the fields before `nodes`: never empty for a directory or a node with a key."""
    head = b""
    if len(node.key) > _KEYS_ROOT_SIZE:
        head = b'"key":%b' % quote(node.key[_KEYS_ROOT_SIZE:])
    if node.value is not None:
        head += b',"value":%b' % quote(node.value)
    if node.is_dir:
        head += b',"dir":true' if head else b'"dir":true'
    if node.expiration_ns is not None:
        head += b',"expiration":"%b"' % encode_time(node.expiration_ns)
        if node.ttl_s:
            head += b',"ttl":%d' % node.ttl_s
    return head


def _tail_of(node: NodeView) -> bytes:
    """Return the fields after `nodes`. They are empty only for the root, whose indexes are 0."""
    if not node.modified_index:
        return b""
    return b',"modifiedIndex":%d,"createdIndex":%d' % (node.modified_index, node.created_index)
