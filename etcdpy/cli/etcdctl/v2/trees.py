"""`export`, `import FILE` and `diff`: a v2 tree in the document format of v3's `export`."""

import os
import posixpath
import sys
from contextlib import closing
from typing import Final, NamedTuple

from etcdpy.base.http_defaults import BODY_BYTES_MAX
from etcdpy.cli.etcdctl.commands.edit.changes import Change, ChangeCounts, list_changes
from etcdpy.cli.etcdctl.commands.edit.document_parser import load_file
from etcdpy.cli.etcdctl.commands.edit.export_writer import LEASE_ENDED, document
from etcdpy.cli.etcdctl.commands.edit.import_export import confirm_prune
from etcdpy.cli.etcdctl.commands.edit.value_limit import ValueLimit
from etcdpy.cli.etcdctl.errors import NOT_FOUND, ArgumentsError, CtlError
from etcdpy.cli.etcdctl.output.terminal import escape_text, printable
from etcdpy.cli.etcdctl.output.value_diff import key_diff
from etcdpy.cli.etcdctl.v2.ancestors import directories_above
from etcdpy.cli.etcdctl.v2.batches import SIZE_MAX, Batches
from etcdpy.cli.etcdctl.v2.client import Client
from etcdpy.cli.etcdctl.v2.deep_keys import check_levels
from etcdpy.cli.etcdctl.v2.invocation import Invocation
from etcdpy.cli.etcdctl.v2.tree_changes import (
    LOSSY,
    Listing,
    Nodes,
    check_pruned_path,
    is_directory,
    is_in_locks,
    is_text,
    plan,
    read_tree,
    shown,
    write_changes,
)
from etcdpy.pb.messages.kv import KeyValue

_VALUE_LIMIT: Final = ValueLimit(BODY_BYTES_MAX, "no server accepts that, so split or remove it")
_CANNOT_LIST_HIDDEN: Final = (
    "nothing was exported, because the server did not list hidden keys, whose names begin with _."
    " Name each one that you need with --hidden PATH, and pass --without-other-hidden-keys."
    " If the server has authentication, --username may be enough"
)


class _Contents(NamedTuple):
    """A valid file, with `--dest-prefix` applied."""

    prefix: bytes | None
    nodes: Nodes
    is_complete: bool  # whether the file is known not to be truncated


def export(invocation: Invocation) -> None:
    """Print a key, or a directory with its contents, as YAML or JSON."""
    path = _path_of(_argument(invocation, "export", "key or directory", "/ is all keys"))
    hidden = invocation.options.value("hidden")
    assert isinstance(hidden, tuple)
    hidden_paths = [_path_of(argument) for argument in hidden]
    for hidden_path in hidden_paths:
        if not hidden_path.startswith(path + b"/"):
            raise ArgumentsError(
                f"--hidden {printable(hidden_path)} is not below {printable(path)}/"
            )
    client = _client(invocation)
    needs_hidden = not invocation.options.is_on("without-other-hidden-keys")
    nodes, index, has_hidden, _ = _read_existing(client, path, wants_hidden=needs_hidden)
    is_key = path in nodes  # a directory's name in `nodes` ends with a slash
    if needs_hidden and not (has_hidden or is_key):
        raise CtlError(_CANNOT_LIST_HIDDEN)
    if not path:
        nodes = _without_locks(nodes, is_named=any(map(is_in_locks, hidden_paths)))
    for hidden_path in hidden_paths:
        nodes |= _read_existing(client, hidden_path, wants_hidden=False).nodes
    pairs = [nodes[name] for name in sorted(nodes)]
    for kv in pairs:
        is_value_inexact = kv.version == LOSSY  # `read_tree` marks such a value in `version`
        if not is_text(kv.key) or is_value_inexact:
            raise CtlError(
                f"the name or value of {shown(kv.key)} is not UTF-8, and the server did not return"
                " it whole. Export other directories, or save a snapshot"
            )
    ttls = [KeyValue(key=kv.key, value=b"%d" % kv.lease) for kv in pairs if kv.lease]
    prefix = path if is_key else path + b"/"
    is_json = invocation.output == "json"
    values = [KeyValue(key=kv.key, value=kv.value) for kv in pairs]
    for line in document(prefix, index, lambda: values, is_json=is_json, ttls=ttls):
        sys.stdout.buffer.write(line.encode() + b"\n")


def _without_locks(nodes: Nodes, *, is_named: bool) -> Nodes:
    """Leave out python-etcd's locks, which an import would bring back after their release."""
    if not is_named and any(is_in_locks(name) and not is_directory(name) for name in nodes):
        print("The locks in /_locks were left out; --hidden /_locks includes them", file=sys.stderr)
    return {name: node for name, node in nodes.items() if not is_in_locks(name)}


def import_file(invocation: Invocation, writer_count: int | None) -> None:
    """Write the keys and directories in a file to the cluster, `writer_count` at a time."""
    name = _argument(invocation, "import", "file", "- is stdin")
    options = invocation.options
    prefix, wanted, is_complete = _read_file(invocation, name)
    prunes = options.is_on("prune")
    is_dry_run = options.is_on("dry-run")
    counts = ChangeCounts()
    if prunes and prefix is None:
        raise ArgumentsError("--prune needs a file with a prefix, which limits what is deleted")
    checks_hidden = prunes and not options.is_on("without-other-hidden-keys")
    with closing(Batches(_client(invocation), writer_count or SIZE_MAX)) as batches:
        changes, unwritten_count, unpruned_count, expiring_count = plan(
            batches, prefix, wanted, counts, prunes=prunes, checks_hidden=checks_hidden
        )
        check_levels(change.key for change in changes if change.value is not None)
        if is_dry_run:
            list_changes(changes, counts)
        else:
            if prunes and not (is_complete or options.is_on("yes")):
                confirm_prune(name, (change for change in changes if change.value is None))
            write_changes(batches, changes, counts)
    print(counts.summary(is_dry_run=is_dry_run))
    if unwritten_count:
        raise CtlError(
            f"{unwritten_count} of the file's keys {'cannot be' if is_dry_run else 'were not'}"
            " written. Remove each skipped key from the cluster to replace it, or else from the"
            " file"
        )
    if unpruned_count:
        raise CtlError(
            f"--prune deletes no hidden key, and the file lacks {unpruned_count} of them."
            " Delete them with `rm`, or pass --without-other-hidden-keys to keep them"
        )
    if expiring_count and not options.is_on("keep-ttl-keys"):
        raise CtlError(
            f"--prune deletes no key with a TTL, and the file lacks {expiring_count} of them."
            " Delete them with `rm`, or pass --keep-ttl-keys to keep them"
        )


def diff(invocation: Invocation) -> None:
    """Print what `import --prune` would change, with the values."""
    name = _argument(invocation, "diff", "file from export", "- is stdin")
    prefix, wanted, _ = _read_file(invocation, name)
    prunes = prefix is not None
    counts = ChangeCounts()
    with closing(Batches(_client(invocation))) as batches:
        changes = plan(batches, prefix, wanted, counts, prunes=prunes, checks_hidden=prunes).changes
    reveal = invocation.options.is_on("reveal")
    for change in sorted(changes, key=lambda change: change.key):
        print(f"{change.sign} {shown(change.key)}{_ttl_note(change)}")
        values = (change.before.value if change.before else b"", change.value or b"")
        for line in key_diff(change.key, values, ("cluster", "file"), reveal=reveal):
            print(escape_text(line, "\t").decode())


def _ttl_note(change: Change) -> str:
    old_s = change.before.lease if change.before else 0
    new_s = change.lease
    if change.value is None or bool(old_s) == bool(new_s):
        return ""
    return f" (gets a TTL of {new_s} s)" if new_s else " (loses its TTL)"


def _argument(invocation: Invocation, command: str, what: str, hint: str) -> str:
    """Check the output format, and return the only argument. Raises: ArgumentsError."""
    if len(invocation.arguments) != 1:
        raise ArgumentsError(f"{command} needs one {what}, before the flags; {hint}")
    formats = ("simple", "json") if command == "export" else ("simple",)
    if invocation.output not in formats:
        raise ArgumentsError(f"{command} does not support the output format {invocation.output}")
    return invocation.arguments[0]


def _client(invocation: Invocation) -> Client:
    client = invocation.client
    client.deadline_s = None  # a large tree can take any amount of time
    return client


def _path_of(text: str) -> bytes:
    """Return a clean path without a final slash, so the root is empty."""
    return os.fsencode(posixpath.normpath(f"/{text.lstrip('/')}")).rstrip(b"/")


def _read_existing(client: Client, path: bytes, *, wants_hidden: bool) -> Listing:
    listing = read_tree(client, path, wants_hidden=wants_hidden)
    if listing is None:
        raise CtlError(f"{printable(path)} does not exist in the v2 store", NOT_FOUND)
    return listing


def _read_file(invocation: Invocation, name: str) -> _Contents:
    """Read and validate a whole file. Raises: CtlError."""
    prefix, pairs, is_complete, ttls, lease_ttls = load_file(name, _VALUE_LIMIT)
    ttls = (lease_ttls or {}) | (ttls or {})
    for key, ttl_s in ttls.items():
        if ttl_s == LEASE_ENDED:
            raise CtlError(
                f"{printable(name)}: the lease of {printable(key)} had ended before the export."
                " Remove the key from the file, or remove its `ttl` to make it permanent"
            )
    old = new = b""
    if "dest-prefix" in invocation.options.given:
        if prefix is None or not all(key.startswith(prefix) for key in pairs):
            raise ArgumentsError(
                "--dest-prefix needs a file with a `prefix` field that every key starts with"
            )
        dest_prefix = invocation.options.text("dest-prefix")
        if invocation.options.given.get("prune"):
            check_pruned_path(dest_prefix, "--dest-prefix")
        new = _path_of(dest_prefix)
        if is_directory(prefix):
            new += b"/"
        old, prefix = prefix, new
    nodes = Nodes()
    for key, value in pairs.items():
        dest_key = new + key.removeprefix(old)
        node = KeyValue(key=dest_key, value=value, lease=ttls.get(key, 0))
        nodes[node.key] = node
    if prefix and not _is_clean(prefix):
        raise CtlError(f"{printable(name)}: the prefix {printable(prefix)} is not a v2 path")
    directories = directories_above(nodes) | set(filter(is_directory, nodes))
    for node in nodes.values():
        if problem := _find_problem(node, directories):
            raise CtlError(f"{printable(name)}: {printable(node.key)} {problem}")
    nodes.pop(b"/", None)
    return _Contents(prefix, nodes, is_complete)


def _is_clean(name: bytes) -> bool:
    """Return whether the API would store and return a name as it is."""
    path = name.removesuffix(b"/") + b"/"
    has_invalid_part = any(part in path for part in (b"//", b"/./", b"/../"))
    return name.startswith(b"/") and is_text(name) and not has_invalid_part


def _find_problem(node: KeyValue, directories: set[bytes]) -> str:
    if not _is_clean(node.key):
        return "is not a v2 path, which is UTF-8, begins with / and has no empty, . or .. part"
    if is_directory(node.key) and node.value:
        return "ends with /, so it is a directory and cannot have a value"
    if node.key == b"/" and node.lease:
        return "is the root, which cannot have a TTL"
    if len(node.value) > _VALUE_LIMIT.bytes_max:
        return f"has {_VALUE_LIMIT.problem}"
    rival = node.key + b"/"
    if rival not in directories:
        return ""
    return f"and {printable(rival)} cannot both exist: a key is not a directory"
