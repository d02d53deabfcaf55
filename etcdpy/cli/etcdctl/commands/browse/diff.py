"""`diff`: shows how a key's value changed between two revisions, in unified diff format."""

import os
from collections.abc import Iterator

from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.strconv import parse_int
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.errors import NOT_FOUND, ArgumentsError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.rows import text_for
from etcdpy.cli.etcdctl.output.terminal import escape_text
from etcdpy.cli.etcdctl.output.value_diff import key_diff
from etcdpy.pb.messages.kv import KeyValue
from etcdpy.pb.requests import RangeRequest

_ABSENT = KeyValue()


def diff(invocation: Invocation) -> None:
    """Print the difference between two revisions of a key."""
    (name,) = invocation.require_arguments(1, 1, "diff command needs one key")
    output = invocation.output
    client = invocation.client
    key = os.fsencode(name)
    if output.format_name != "simple":
        raise output.unsupported_format_error()
    first, last = _revisions_of(invocation.options.text("rev"))
    after = _value_at(client, key, last)
    if not first:  # by default, show the key's latest change
        first = after.mod_revision - 1
    before = _value_at(client, key, first) if first > 0 else _ABSENT
    if not (before.version or after.version):
        raise CtlError(f"there is no key {go_quote(name)}", NOT_FOUND)
    lines = _lines(key, before, after, reveal=invocation.options.is_on("reveal"))
    output.write(text_for(output, line, "\t") for line in lines)


def _revisions_of(text: str) -> tuple[int, int]:
    """Parse `A..B` into two revisions, using 0 for an omitted one. Raises: ArgumentsError."""
    first, _, last = text.partition("..")
    try:
        revisions = parse_int(first or "0", 10), parse_int(last or "0", 10)
    except ValueError:
        revisions = -1, -1  # rejected below, like negative numbers
    if min(revisions) < 0:
        raise ArgumentsError(f"bad revisions {go_quote(text)}, expecting A..B")
    return revisions


def _value_at(client: Client, key: bytes, revision: int) -> KeyValue:
    """Return the key at a revision, with version 0 if it did not exist. Raises: CallError."""
    request = RangeRequest(key)
    request.revision = revision
    kvs = fetch_range(client, request).kvs
    return kvs[0] if kvs else _ABSENT


def _lines(key: bytes, before: KeyValue, after: KeyValue, *, reveal: bool) -> Iterator[bytes]:
    both = (before, after)
    name = escape_text(key)
    from_name, to_name = [name.decode() if kv.version else "/dev/null" for kv in both]
    from_revision, to_revision = [
        f"revision {kv.mod_revision}" if kv.version else "" for kv in both
    ]
    names = (from_name, to_name)
    notes = (from_revision, to_revision)
    return key_diff(key, (before.value, after.value), names, notes, reveal=reveal)
