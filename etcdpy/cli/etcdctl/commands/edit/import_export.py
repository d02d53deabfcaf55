"""`export`, `import` and `restore`: copy keys to and from a file, or revert them to a revision."""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.key_range import KeyRange
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.commands.edit.changes import (
    BATCH_BYTES_MAX,
    BATCH_MAX,
    Change,
    ChangeCounts,
    apply_changes,
)
from etcdpy.cli.etcdctl.commands.edit.export_reader import ExportFile, Pair, ReprefixedPairs
from etcdpy.cli.etcdctl.commands.edit.export_writer import END_MARKER, write_document
from etcdpy.cli.etcdctl.commands.edit.restore_report import Report
from etcdpy.cli.etcdctl.errors import ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.prompts import can_confirm, confirm
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.cli.etcdctl.parsing.edit_table import RESTORE_FROM_FLAGS, WITHOUT_LEASE
from etcdpy.pb.messages.kv import KeyValue, TxnResponse
from etcdpy.pb.requests import RangeRequest
from etcdpy.pb.terminating import is_terminating
from etcdpy.pb.txn import TxnRequest


class _Contents(NamedTuple):
    """The contents of an import file."""

    prefix: bytes | None
    pairs: Iterable[Pair]  # sorted by key
    is_complete: bool  # whether the file is known not to be truncated


def export(invocation: Invocation) -> None:
    """Print all keys with a prefix as YAML or JSON."""
    (typed,) = invocation.require_arguments(1, 1, "export needs a prefix; use '' for all keys")
    prefix = os.fsencode(typed)
    output = invocation.output
    if output.format_name not in ("simple", "json"):
        raise output.unsupported_format_error()
    keys = KeyRange.of_prefix(invocation.client, prefix, max(0, invocation.options.number("rev")))
    write_document(sys.stdout.buffer, prefix, keys, is_json=output.format_name == "json")
    if not keys.count:
        from etcdpy.cli.etcdctl.commands.kv.v2_lookup import hint_at_v2_export

        hint_at_v2_export(invocation)


def import_file(invocation: Invocation) -> None:
    """Write the keys and values in a file to the cluster."""
    (name,) = invocation.require_arguments(1, 1, "import needs a file; use - for stdin")
    prefix, wanted, is_complete = _read(name)
    if "dest-prefix" in invocation.options.given:
        dest_prefix = os.fsencode(invocation.options.text("dest-prefix"))
        if prefix is None or not all(key.startswith(prefix) for key, _ in wanted):
            raise ArgumentsError(
                "--dest-prefix needs a file with a `prefix` field that every key starts with"
            )
        wanted = ReprefixedPairs(wanted, len(prefix), dest_prefix)
        prefix = dest_prefix
    client = invocation.client
    counts = ChangeCounts()
    is_dry_run = invocation.options.is_on("dry-run")
    changes = _changes_to(client, wanted, counts)
    if invocation.options.is_on("prune"):
        if prefix is None:
            raise ArgumentsError("--prune needs a file with a prefix, which limits what is deleted")
        if not (is_complete or is_dry_run or invocation.options.is_on("yes")):
            confirm_prune(name, _removals(client, prefix, wanted))
        changes = chain(changes, _removals(client, prefix, wanted))
    apply_changes(client, changes, counts, is_dry_run=is_dry_run)


def confirm_prune(name: str, removals: Iterable[Change]) -> None:
    """Ask to confirm --prune when the file may be truncated. Raises: CtlError if unconfirmed."""
    warning = f"{printable(name)} does not end with `{END_MARKER}`, so it may be truncated"
    if not can_confirm():
        raise ArgumentsError(f"{warning}: check --prune with --dry-run, then add --yes")
    if not confirm(f"{warning}. --prune deletes {sum(1 for _ in removals)} keys."):
        raise CtlError("nothing was imported or deleted")


def _read(name: str) -> _Contents:
    """Read and validate a whole file. Raises: CtlError."""
    path = Path(name)
    if name != "-" and path.is_file():
        with suppress(OSError, ValueError):
            exported = ExportFile(path)
            return _Contents(exported.prefix, exported, exported.is_complete)
    from etcdpy.cli.etcdctl.commands.edit import document_parser

    loaded = document_parser.load_file(name)
    if loaded.ttls is not None:
        raise CtlError(
            f"{printable(name)} is a v2 tree, because it has `ttls:`. Set ETCDCTL_API=2 to import"
            " it, or use copy-v2 to copy v2 keys into v3"
        )
    pairs = [Pair(*pair) for pair in sorted(loaded.pairs.items())]
    return _Contents(loaded.prefix, pairs, loaded.is_complete)


def _changes_to(client: Client, wanted: Iterable[Pair], counts: ChangeCounts) -> Iterator[Change]:
    """Yield the changes that make the stored values match `wanted`."""
    for pairs in _batches(wanted):
        request = TxnRequest()
        request.success = [RangeRequest(pair.key) for pair in pairs]
        response = client.call("KV/Txn", request.encode(), TxnResponse)
        for (key, value), result in zip(pairs, response.responses, strict=True):
            kvs = result.response_range.kvs if result.response_range else ()
            yield from _change(key, value, kvs[0] if kvs else None, counts)


def _batches(wanted: Iterable[Pair]) -> Iterator[list[Pair]]:
    """Split pairs into batches to read, assuming that the stored values have similar sizes."""
    batch = list[Pair]()
    size = 0
    for pair in wanted:
        if batch and (len(batch) == BATCH_MAX or size > BATCH_BYTES_MAX):
            yield batch
            batch = []
            size = 0
        batch.append(pair)
        size += len(pair.key) + len(pair.value)
    if batch:
        yield batch


def _change(
    key: bytes, value: bytes | None, before: KeyValue | None, counts: ChangeCounts
) -> Iterator[Change]:
    """Yield the change that a key needs, if any."""
    if value == (before.value if before else None):
        counts.unchanged += 1
    else:
        yield Change(key, value, before)


def _removals(client: Client, prefix: bytes, wanted: Iterable[Pair]) -> Iterator[Change]:
    """Yield a deletion for each key with the prefix that is not in `wanted`, which is sorted."""
    pairs = iter(wanted)
    pair = next(pairs, None)
    for kv in KeyRange.of_prefix(client, prefix).read(keys_only=True):
        while pair and pair.key < kv.key:
            pair = next(pairs, None)
        if not pair or pair.key != kv.key:
            yield Change(kv.key, None, kv)


def restore(invocation: Invocation) -> None:
    """Revert all keys with a prefix to an earlier revision, or bring them back from a backup."""
    (typed,) = invocation.require_arguments(1, 1, "restore needs a prefix; use '' for all keys")
    prefix = os.fsencode(typed)
    given = invocation.options.given
    if "from" in given:
        from etcdpy.cli.etcdctl.commands.edit import restore_v3

        restore_v3.restore_from(invocation, prefix)
        return
    for flag in (*RESTORE_FROM_FLAGS, WITHOUT_LEASE):
        if flag.name in given:
            raise ArgumentsError(f"--{flag.name} needs --from, a backup or a snapshot file")
    revision = invocation.options.number("rev")
    if revision <= 0:
        raise ArgumentsError("restore needs --rev, the revision to revert to, or --from")
    client = invocation.client
    counts = ChangeCounts()
    # `top` prints a prefix with a final `*`. Drop it unless a key has it at `revision` or now.
    if prefix.endswith(b"/*") and not any(
        KeyRange.of_prefix(client, prefix, at).count for at in (revision, 0)
    ):
        prefix = prefix.removesuffix(b"*")
    then = KeyRange.of_prefix(client, prefix, revision)
    now = KeyRange.of_prefix(client, prefix)
    report = Report(invocation.options)

    def differences(counts: ChangeCounts) -> Iterator[Change]:
        for change in _differences(then.read(), now.read(), counts):
            if is_terminating(change.value or b""):
                report.note_terminating(change.key, _marked_at(client, change.key, revision))
            yield change

    if report.will_ask:  # both ranges are pinned, so exactly this diff is applied
        for key, value, before, _ in differences(ChangeCounts()):
            if value is None:
                report.plan_removal(key)
            elif before is None:
                report.plan_addition(key)
            else:
                report.plan_change(key, before.value, value)
        report.end_diff()
        report.ask()
        apply_changes(
            client, _differences(then.read(), now.read(), counts), counts, is_dry_run=False
        )
    else:
        is_dry_run = invocation.options.is_on("dry-run")
        apply_changes(client, differences(counts), counts, is_dry_run=is_dry_run)
        report.end_diff()


def _marked_at(client: Client, key: bytes, revision: int) -> int:
    """Return since when an object is terminating, as far as the history reaches."""
    request = RangeRequest(key)
    request.revision = revision
    with suppress(CallError):
        while (kvs := fetch_range(client, request).kvs) and is_terminating(kvs[0].value):
            request.revision = kvs[0].mod_revision - 1
    return request.revision + 1


def _differences(
    then: Iterator[KeyValue], now: Iterator[KeyValue], counts: ChangeCounts
) -> Iterator[Change]:
    """Yield the changes that turn `now` into `then`. Both are sorted by key."""
    old = next(then, None)
    new = next(now, None)
    while old or new:
        if new is None or (old and old.key < new.key):
            assert old is not None
            yield Change(old.key, old.value, None)
            old = next(then, None)
        elif old is None or new.key < old.key:
            yield Change(new.key, None, new)
            new = next(now, None)
        else:
            yield from _change(new.key, old.value, new, counts)
            old = next(then, None)
            new = next(now, None)
