"""`count` and `du`: the number of keys with a prefix, and their total size."""

import os
from collections.abc import Iterator

from etcdpy.base.go.sizes import size_text
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.pages import fetch_range, pages
from etcdpy.cli.etcdctl.client.prefixes import directory_in
from etcdpy.cli.etcdctl.commands.kv.keys import range_fields
from etcdpy.cli.etcdctl.errors import ArgumentsError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.rows import Row, show_rows, text_for
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.requests import RangeRequest


class PrefixSize:
    """The number and total size of the keys with one prefix."""

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.keys = 0
        self.size = 0  # bytes of keys and values

    def add(self, keys: int, size: int) -> None:
        """Add to the totals."""
        self.keys += keys
        self.size += size


def count(invocation: Invocation) -> None:
    """Print the number of keys with a prefix."""
    request = _request(invocation)
    request.count_only = True
    output = invocation.output
    response = fetch_range(invocation.client, request)
    output.show(response, [b"%d" % response.count], range_fields(response))


def disk_usage(invocation: Invocation) -> None:
    """Print the size and key count of each directory."""
    request = _request(invocation)
    options = invocation.options
    output = invocation.output
    depth = options.number("depth")
    if depth < 0:
        raise ArgumentsError("--depth cannot be negative")
    is_short = options.is_on("human") if "human" in options.given else output.is_terminal
    prefix = os.fsencode("".join(invocation.arguments))

    def row(usage: PrefixSize) -> Row:
        size = size_text(usage.size) if is_short else str(usage.size)
        line = b"%b\t%d\t%b" % (size.encode(), usage.keys, text_for(output, usage.name))
        return Row(line, {"prefix": usage.name, "keys": usage.keys, "bytes": usage.size})

    show_rows(output, map(row, _usages(invocation.client, request, prefix, depth)))


def _request(invocation: Invocation) -> RangeRequest:
    """Build a request for all keys with the prefix argument. Raises: ArgumentsError."""
    name = invocation.command.name
    words = invocation.require_arguments(0, 1, f"{name} command takes at most one prefix")
    prefix = os.fsencode("".join(words))
    request = RangeRequest(prefix or b"\0", prefix_end(prefix))
    request.revision = max(0, invocation.options.number("rev"))
    return request


def _usages(
    client: Client, request: RangeRequest, prefix: bytes, depth: int
) -> Iterator[PrefixSize]:
    """Yield each directory after its subdirectories, and the prefix last. Raises: CallError."""
    path = [PrefixSize(prefix)]  # the directories above the most recent key
    for response in pages(client, request):
        for kv in response.kvs:
            while not kv.key.startswith(path[-1].name):
                yield _pop_directory(path)
            while len(path) <= depth and (below := directory_in(path[-1].name, kv.key)):
                path.append(PrefixSize(below))
            path[-1].add(1, len(kv.key) + len(kv.value))
    while len(path) > 1:
        yield _pop_directory(path)
    yield path[0]


def _pop_directory(path: list[PrefixSize]) -> PrefixSize:
    """Pop the innermost directory, add its totals to its parent and return it."""
    last = path.pop()
    path[-1].add(last.keys, last.size)
    return last
