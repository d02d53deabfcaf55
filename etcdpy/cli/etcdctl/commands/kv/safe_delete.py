"""Safeguards for `del`: `--dry-run`, `--backup` and the confirmation of large deletions.

The confirmation prompt appears only for a command that a person typed, because scripts written for
etcd's etcdctl expect none, even on a terminal.
"""

import os
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.system.durability import fsync
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.key_range import KeyRange
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.commands.edit.changes import ConflictError
from etcdpy.cli.etcdctl.commands.edit.export_writer import write_document
from etcdpy.cli.etcdctl.errors import ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.prompts import confirm, was_typed
from etcdpy.cli.etcdctl.output.rows import Row, show_rows
from etcdpy.cli.etcdctl.output.terminal import escape_text, printable
from etcdpy.pb import requests
from etcdpy.pb.messages.kv import DeleteRangeResponse, TxnResponse
from etcdpy.pb.requests import DeleteRangeRequest, RangeRequest
from etcdpy.pb.txn import Compare, TxnRequest

#: Up to this many keys are deleted without confirmation.
_UNCONFIRMED_MAX: Final = 100


def delete(invocation: Invocation, request: DeleteRangeRequest) -> DeleteRangeResponse | None:
    """Delete keys with the requested safeguards; return None for a dry run. Raises: CtlError."""
    client = invocation.client
    options = invocation.options
    if options.is_on("dry-run"):
        _show(invocation, KeyRange(client, request.key, request.range_end))
        return None
    name = options.text("backup")
    if name == "-":  # `-` usually means stdout, but `del` prints its count there
        raise ArgumentsError("--backup needs a file, not stdout; use ./- for a file named -")
    may_ask = not options.is_on("yes") and was_typed()
    if not name:
        if may_ask:
            _confirm(_count(client, request))
        return client.call("KV/DeleteRange", request.encode(), DeleteRangeResponse)
    keys = KeyRange(client, request.key, request.range_end)
    if may_ask:
        _confirm(keys.count)
    is_prefix = options.is_on("prefix")
    _save(keys, os.fsencode(invocation.arguments[0]) if is_prefix else None, name)
    return _delete_unchanged(client, request, keys.revision)


def _count(client: Client, request: DeleteRangeRequest) -> int:
    """Count the keys to delete; 0 if the user may not read them. Raises: CallError."""
    try:
        return KeyRange(client, request.key, request.range_end).count
    except CallError as error:
        if error.status != Code.PERMISSION_DENIED:
            raise
        return 0  # a deletion needs only the permission to write


def _confirm(count: int) -> None:
    """Ask before a large deletion. Raises: CtlError if the user declines."""
    if count > _UNCONFIRMED_MAX and not confirm(f"This deletes {count} keys."):
        raise CtlError("nothing was deleted")


def _show(invocation: Invocation, keys: KeyRange) -> None:
    """List the keys that would be deleted. Raises: CtlError."""
    show_rows(invocation.output, (
        Row(b"- " + escape_text(kv.key), {"key": kv.key})
        for kv in keys.read(keys_only=True)
    ))  # fmt: skip
    if invocation.output.format_name == "simple":
        print(f"{keys.count} to remove")


def _save(keys: KeyRange, prefix: bytes | None, name: str) -> None:
    """Export the keys to a new file and fsync it. Raises: CtlError."""
    try:
        # Values may be secret, and an existing file may be an earlier backup.
        fd = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with open(fd, "wb") as file:
            write_document(file, prefix, keys, is_json=name.endswith(".json"))
            fsync(fd)
    except OSError as error:
        raise CtlError(f"nothing was deleted: {printable(name)}: {reason_of(error)}") from None


def _delete_unchanged(
    client: Client, request: DeleteRangeRequest, revision: int
) -> DeleteRangeResponse:
    """Delete the range unless a key was created or modified after `revision`. Raises: CtlError."""
    compare = Compare(request.key, request.range_end)
    compare.target = requests.TARGET_MOD
    compare.result = requests.LESS
    compare.number = revision + 1
    txn = TxnRequest()
    txn.compare = [compare]
    txn.success = [request]
    response = client.call("KV/Txn", txn.encode(), TxnResponse)
    if response.succeeded:
        (done,) = response.responses
        assert done.response_delete_range is not None
        done.response_delete_range.header = response.header
        return done.response_delete_range
    query = RangeRequest(request.key, request.range_end)
    query.min_mod_revision = revision + 1
    query.limit = 1
    query.keys_only = True
    changed = fetch_range(client, query).kvs
    raise ConflictError(changed[0].key if changed else request.key)
