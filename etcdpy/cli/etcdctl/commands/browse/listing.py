"""`ls`: lists one level of keys. The cost depends on the entries listed, not on the keys below."""

import os
import time
from collections.abc import Callable, Iterator
from itertools import count
from typing import Final

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.pages import fetch_range, pages
from etcdpy.cli.etcdctl.client.prefixes import directory_in
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.rows import Row, show_rows, text_for
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.requests import RangeRequest

#: The smallest and largest page sizes. Pages grow while the subdirectories are small.
_PAGE_KEYS_MIN: Final = 100
_PAGE_KEYS_MAX: Final = 20_000
_GROWTH: Final = 4
#: The approximate time to transfer one key, for comparison with the measured duration of a request.
#: An extra request can cost as much as thousands of keys, because the network may be slow and etcd
#: scans the rest of the range.
_SCAN_S_PER_KEY: Final = 15e-6

#: A name, and whether it is a directory.
_Entry = tuple[bytes, bool]
_Lister = Callable[[Client, bytes, int], Iterator[_Entry]]


def ls(invocation: Invocation) -> None:
    """List the keys and subdirectories in a directory."""
    words = invocation.require_arguments(0, 1, "ls command takes at most one directory")
    name = os.fsencode(words[0]) if words else b""
    output = invocation.output
    revision = max(0, invocation.options.number("rev"))
    lister = keys_below if invocation.options.is_on("recursive") else children
    is_empty = True

    def rows() -> Iterator[Row]:
        nonlocal is_empty
        for entry, is_directory in entries:
            is_empty = False
            yield Row(text_for(output, entry), {"directory" if is_directory else "key": entry})

    entries = _entries_at(invocation.client, name, revision, lister)
    show_rows(output, rows())
    if is_empty:  # also in a script, which may have been written for v2's `ls`
        from etcdpy.cli.etcdctl.commands.kv import v2_lookup

        v2_lookup.hint_if_in_v2(invocation, words[0] if words else "/")


def _entries_at(client: Client, name: bytes, revision: int, lister: _Lister) -> Iterator[_Entry]:
    """Yield the entries of a directory or, if it has none, the key itself. Raises: CallError."""
    has_entries = False
    directory = name if name.endswith(b"/") or not name else name + b"/"
    for entry in lister(client, directory, revision):
        has_entries = True
        yield entry
    if not has_entries and directory != name:
        request = RangeRequest(name)
        request.revision = revision
        request.keys_only = True
        if fetch_range(client, request).kvs:
            yield name, False


def keys_below(client: Client, directory: bytes, revision: int = 0) -> Iterator[_Entry]:
    """Yield every key below a directory, at any depth. Raises: CallError."""
    request = RangeRequest(directory or b"\0", prefix_end(directory))
    request.revision = revision
    request.keys_only = True
    for response in pages(client, request):
        yield from [(kv.key, False) for kv in response.kvs]


def children(client: Client, directory: bytes, revision: int = 0) -> Iterator[_Entry]:
    """Yield each key and subdirectory in a directory, and whether it is a directory.

    Keys are read in pages. If a page ends inside a subdirectory, the next page starts after it.
    Raises: CallError.
    """
    request = RangeRequest(directory or b"\0", prefix_end(directory))
    request.revision = revision
    request.keys_only = True
    request.limit = _PAGE_KEYS_MIN
    last_below = b""
    break_even_count = _PAGE_KEYS_MIN  # this many keys take as long as one more request
    left_count = 0
    for page_number in count():
        began_s = time.monotonic()
        response = fetch_range(client, request, min(left_count, request.limit))
        took_s = time.monotonic() - began_s
        entry_count = 0
        for kv in response.kvs:
            key = kv.key
            below = directory_in(directory, key)
            if not below:
                yield key, False
                entry_count += 1
            elif below != last_below:
                yield below, True
                entry_count += 1
            last_below = below
        if not response.more:
            return
        request.revision = request.revision or response.header.revision
        request.select(prefix_end(below) if below else key + b"\0", request.range_end)
        key_count = len(response.kvs)
        left_count = response.count - key_count
        # The first request is not measured, because its time includes connecting.
        if page_number > 0 and key_count <= _PAGE_KEYS_MIN * _GROWTH:
            break_even_count = max(_PAGE_KEYS_MIN, int(took_s / _SCAN_S_PER_KEY) - key_count)
        # Larger pages pay off while reading an entry's keys is faster than a request to skip them.
        is_flat = entry_count > 1 and key_count < entry_count * break_even_count
        next_limit = request.limit * _GROWTH if is_flat else break_even_count
        request.limit = min(next_limit, _PAGE_KEYS_MAX)
