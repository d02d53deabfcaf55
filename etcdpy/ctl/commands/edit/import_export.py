"""`export`, `import` and `restore`: keys to a document and back, and back to what they were."""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib import import_module
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from etcdpy.base.os_errors import reason_of
from etcdpy.ctl.client.connection import Client
from etcdpy.ctl.client.key_range import KeyRange
from etcdpy.ctl.commands.edit.changes import BATCH_BYTES_MAX, BATCH_MAX, Change, Tally, make
from etcdpy.ctl.commands.edit.export_reader import Exported, Moved, Pair
from etcdpy.ctl.commands.edit.export_writer import END_MARKER, write_document
from etcdpy.ctl.errors import ArgumentsError, CtlError
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.messages import KeyValue, TxnAnswer
from etcdpy.ctl.output.prompts import can_confirm, confirm
from etcdpy.ctl.output.terminal import printable
from etcdpy.pb.requests import RangeRequest, TxnRequest


class _Contents(NamedTuple):
    """What a file for `import` holds."""

    prefix: bytes | None
    pairs: Iterable[Pair]  # in the order of keys
    is_complete: bool  # whether the file is known not to be truncated


def export(call: Invocation) -> None:
    """Write a document of all keys that begin with a prefix."""
    (prefix,) = map(os.fsencode, call.take(1, 1, "export needs a prefix; '' is all keys"))
    output = call.output
    if output.form not in ("simple", "json"):
        raise output.refusal()
    keys = KeyRange.of_prefix(call.client, prefix, max(0, call.options.number("rev")))
    write_document(sys.stdout.buffer, prefix, keys, is_json=output.form == "json")


def import_file(call: Invocation) -> None:
    """Make keys what a document says."""
    (name,) = call.take(1, 1, "import needs a file; - is stdin")
    prefix, wanted, is_complete = _read(name)
    if "dest-prefix" in call.options.given:
        there = os.fsencode(call.options.text("dest-prefix"))
        if prefix is None or not all(key.startswith(prefix) for key, _ in wanted):
            raise ArgumentsError(
                "--dest-prefix needs a file with a prefix that all keys begin with"
            )
        wanted = Moved(wanted, len(prefix), there)
        prefix = there
    client, tally, is_dry = call.client, Tally(), call.options.is_on("dry-run")
    changes = _changes_to(client, wanted, tally)
    if call.options.is_on("prune"):
        if prefix is None:
            raise ArgumentsError("--prune needs a file with a prefix: it says which keys are meant")
        if not (is_complete or is_dry or call.options.is_on("yes")):
            _confirm_prune(name, _removals(client, prefix, wanted))
        changes = chain(changes, _removals(client, prefix, wanted))
    make(client, changes, tally, is_dry=is_dry)


def _confirm_prune(name: str, removals: Iterable[Change]) -> None:
    """Ask before pruning by a file that may be truncated.  Raises: CtlError unless confirmed."""
    doubt = f"{printable(name)} does not end with `{END_MARKER}`, so it may be truncated"
    if not can_confirm():
        raise ArgumentsError(f"{doubt}: check --prune with --dry-run, then add --yes")
    if not confirm(f"{doubt}. --prune deletes {sum(1 for _ in removals)} keys."):
        raise CtlError("nothing was imported or deleted")


def _read(name: str) -> _Contents:
    """Read and validate a whole file.  Raises: CtlError."""
    path = Path(name)
    if name != "-" and path.is_file():
        with suppress(OSError, ValueError):
            exported = Exported(path)
            return _Contents(exported.prefix, exported, exported.is_complete)
    loading = import_module("etcdpy.ctl.commands.edit.document_parser")
    try:
        with open(0 if name == "-" else name, "rb", closefd=name != "-") as file:
            found = loading.load(file.read())
    except OSError as error:
        raise CtlError(f"{printable(name)}: {reason_of(error)}") from None
    except loading.DocumentError as error:
        raise CtlError(f"{printable(name)}: {error}") from None
    pairs = [Pair(*pair) for pair in sorted(found.pairs.items())]
    return _Contents(found.prefix, pairs, found.is_complete)


def _changes_to(client: Client, wanted: Iterable[Pair], tally: Tally) -> Iterator[Change]:
    """Yield what makes keys what they should be."""
    for pairs in _portions(wanted):
        request = TxnRequest()
        request.success = [RangeRequest(pair.key) for pair in pairs]
        answer = client.call("KV/Txn", request.encode(), TxnAnswer)
        for (key, value), one in zip(pairs, answer.responses, strict=True):
            kvs = one.response_range.kvs if one.response_range else ()
            yield from _change(key, value, kvs[0] if kvs else None, tally)


def _portions(wanted: Iterable[Pair]) -> Iterator[list[Pair]]:
    """Yield pairs by as many as are asked for at once: what is there may be as large."""
    portion, size = list[Pair](), 0
    for pair in wanted:
        if portion and (len(portion) == BATCH_MAX or size > BATCH_BYTES_MAX):
            yield portion
            portion, size = [], 0
        portion.append(pair)
        size += len(pair.key) + len(pair.value)
    if portion:
        yield portion


def _change(
    key: bytes, value: bytes | None, before: KeyValue | None, tally: Tally
) -> Iterator[Change]:
    """Yield the change that a key needs, if any."""
    if value == (before.value if before else None):
        tally.unchanged += 1
    else:
        yield Change(key, value, before)


def _removals(client: Client, prefix: bytes, wanted: Iterable[Pair]) -> Iterator[Change]:
    """Yield the removal of each key that is not wanted; both are in the order of keys."""
    pairs = iter(wanted)
    pair = next(pairs, None)
    for kv in KeyRange.of_prefix(client, prefix).read(keys_only=True):
        while pair and pair.key < kv.key:
            pair = next(pairs, None)
        if not pair or pair.key != kv.key:
            yield Change(kv.key, None, kv)


def restore(call: Invocation) -> None:
    """Bring a prefix back to what it was at a revision."""
    (prefix,) = map(os.fsencode, call.take(1, 1, "restore needs a prefix; '' is all keys"))
    revision = call.options.number("rev")
    if revision <= 0:
        raise ArgumentsError("restore needs --rev, the revision whose state is wanted")
    client, tally = call.client, Tally()
    then = KeyRange.of_prefix(client, prefix, revision)
    now = KeyRange.of_prefix(client, prefix)
    changes = _differences(then.read(), now.read(), tally)
    make(client, changes, tally, is_dry=call.options.is_on("dry-run"))


def _differences(
    then: Iterator[KeyValue], now: Iterator[KeyValue], tally: Tally
) -> Iterator[Change]:
    """Yield what makes the present what the past was; both are in the order of keys."""
    old, new = next(then, None), next(now, None)
    while old or new:
        if new is None or (old and old.key < new.key):
            assert old is not None
            yield Change(old.key, old.value, None)
            old = next(then, None)
        elif old is None or new.key < old.key:
            yield Change(new.key, None, new)
            new = next(now, None)
        else:
            yield from _change(new.key, old.value, new, tally)
            old, new = next(then, None), next(now, None)
