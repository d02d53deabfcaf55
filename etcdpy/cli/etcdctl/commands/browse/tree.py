"""`get --tree`: draws keys as a tree, one page at a time.

Drawing a branch requires knowing whether it is the last in its directory. The current page usually
shows this; at the end of a page it takes an extra request.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.client.prefixes import directory_in
from etcdpy.cli.etcdctl.output.terminal import escape_text
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.messages.kv import RangeResponse
from etcdpy.pb.requests import RangeRequest

#: Values are truncated to this many characters.
_VALUE_MAX: Final = 80


class _Directory(NamedTuple):
    name: bytes
    indent: bytes  # the indentation of its entries


class Tree:
    """Draws a tree incrementally, keeping its position between pages."""

    def __init__(self, client: Client, request: RangeRequest, root: bytes) -> None:
        """`root` must be a prefix of every key in the requested range."""
        self._client = client
        self._end = request.range_end
        self._revision = request.revision
        self._has_values = not request.keys_only
        self._path = [_Directory(root, b"")]  # the directories above the last key drawn
        self._is_begun = False

    def lines(self, response: RangeResponse) -> Iterator[bytes]:
        """Yield the lines for the next page. Raises: CallError."""
        self._revision = self._revision or response.header.revision
        if response.kvs and self._path[0].name and not self._is_begun:
            yield escape_text(self._path[0].name)
            self._is_begun = True
        keys = [kv.key for kv in response.kvs]
        for kv in response.kvs:
            while not kv.key.startswith(self._path[-1].name):
                self._path.pop()
            while below := directory_in(self._path[-1].name, kv.key):
                is_last = self._is_last(prefix_end(below), keys, has_more=response.more)
                yield self._branch(below, is_last=is_last)
                indent = self._path[-1].indent + ("    " if is_last else "│   ").encode()
                self._path.append(_Directory(below, indent))
            is_last = self._is_last(kv.key + b"\0", keys, has_more=response.more)
            text = b": " + _value(kv.value) if self._has_values else b""
            yield self._branch(kv.key, is_last=is_last) + text

    def _branch(self, name: bytes, *, is_last: bool) -> bytes:
        directory = self._path[-1]
        line = "└── " if is_last else "├── "
        return directory.indent + line.encode() + escape_text(name[len(directory.name) :])

    def _is_last(self, after: bytes, keys: Sequence[bytes], *, has_more: bool) -> bool:
        """Return whether the current directory has no key at or after `after`.

        Raises: CallError.
        """
        directory = self._path[-1].name
        place = bisect_left(keys, after)
        if place < len(keys):
            return not keys[place].startswith(directory)
        if not has_more:
            return True
        end = prefix_end(directory)
        request = RangeRequest(after, self._end if end == b"\0" else end)
        request.revision = self._revision
        request.keys_only = True
        request.limit = 1
        return not fetch_range(self._client, request).kvs


def _value(value: bytes) -> bytes:
    """Return a value for display, escaped and truncated."""
    text = value.decode("utf-8", "surrogateescape")
    if len(text) <= _VALUE_MAX:
        return escape_text(value)
    begin = text[:_VALUE_MAX].encode("utf-8", "surrogateescape")
    return escape_text(begin) + b"... (%d bytes)" % len(value)
