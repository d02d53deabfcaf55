"""Reads a v2 tree, compares it with the nodes of a document, and writes the changes.

Nodes are in the types that v3's `export` and `import` use. The name of a directory ends with a
slash, so it sorts before its contents. `lease` holds the TTL in seconds, and `mod_revision` the
modified index. `version` is `LOSSY` if the server could not return the exact value.
"""

import os
import sys
import time
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final, NamedTuple

from etcdpy.base.progress import Progress
from etcdpy.cli.common.flags import EMPTY
from etcdpy.cli.common.http1 import Response
from etcdpy.cli.common.v2_client import parse_json
from etcdpy.cli.etcdctl.commands.edit.changes import Change, ChangeCounts, ConflictError
from etcdpy.cli.etcdctl.errors import ArgumentsError, CtlError
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.cli.etcdctl.v2.ancestors import Subtrees, directories_above
from etcdpy.cli.etcdctl.v2.batches import CONFLICTS, NOT_FOUND, Batches, Outcome
from etcdpy.cli.etcdctl.v2.client import Client, RequestError, V2Request
from etcdpy.cli.etcdctl.v2.keys import Node, result_of, target_of
from etcdpy.cli.etcdctl.v2.values import Write, find_exact_value
from etcdpy.pb.messages.kv import KeyValue

_NOT_EMPTY: Final = "108:"
LOSSY: Final = -1

#: The nodes of a tree, by name. The root is never among them.
Nodes = dict[bytes, KeyValue]


class Listing(NamedTuple):
    """The nodes that one request has returned, and the store's index at that time."""

    nodes: Nodes
    store_index: int
    has_hidden: bool  # whether the server has listed the hidden nodes too
    #: A name for each node whose own is not UTF-8. Of those that look alike, `nodes` has one.
    invalid_names: list[bytes]


class Plan(NamedTuple):
    """The changes in the order in which to write them, and what they leave undone."""

    changes: list[Change]
    unwritten_count: int  # wanted nodes that are left out
    unpruned_count: int  # permanent hidden keys that are not wanted
    expiring_count: int  # nodes that are not wanted, but stay because they have a TTL


class Pruning(NamedTuple):
    """What `--prune` does about the stored nodes that are not wanted."""

    first: list[Change]  # the removals that make room for a wanted node
    last: list[Change]  # the others, which follow the writes as in v3
    spared: set[bytes]  # nodes that a client may hold
    obstacles: set[bytes]  # keys where a directory is wanted, and the reverse
    stuck: set[bytes]  # the obstacles that stay, because they are spared or contain such a node


class NotEmptyError(CtlError):
    """A directory cannot be removed."""

    def __init__(self, name: bytes) -> None:
        super().__init__(f"{printable(name)} was not removed, because it has hidden or new keys")


def is_directory(name: bytes) -> bool:
    """Return whether a name is that of a directory."""
    return name.endswith(b"/")


def is_in_locks(name: bytes) -> bool:
    """Return whether a name is in the directory of python-etcd's locks, which may have no TTL."""
    return (name + b"/").startswith(b"/_locks/")


def is_text(data: bytes) -> bool:
    """Return whether data is UTF-8. `/v2/keys` does not return other data exactly."""
    return data.decode(errors="ignore").encode() == data


def read_tree(client: Client, path: bytes, *, wants_hidden: bool = False) -> Listing | None:
    """Return the listing of a path, or None if it is missing. Raises: RequestError."""
    query = {"quorum": "true", "recursive": "true", "hidden": "true" if wants_hidden else ""}
    # A permission for `/app/*` covers `/app/` but not `/app`.
    result = _find(client.send(V2Request("GET", target_of(os.fsdecode(path + b"/"), query))))
    if result is None:
        return None
    nodes = Nodes()
    invalid_names = list[bytes]()
    left = [result["node"]]
    while left:
        fields = left.pop()
        left += fields.get("nodes") or ()
        if (node := _node_of(client, fields)).key != b"/":
            nodes[node.key] = node
        if not is_text(node.key):
            invalid_names.append(node.key)
    return Listing(nodes, int(result["index"]), result.get("hidden") is True, invalid_names)


def _find_nodes(batches: Batches, names: list[bytes]) -> Nodes:
    """Return the nodes that exist, by the name that was asked for. Raises: RequestError."""
    results = dict[bytes, Node]()
    for batch in batches.split(names):
        responses = batches.read([os.fsdecode(name) for name in batch])
        for name, response in zip(batch, responses, strict=True):
            if result := _find(response):
                result["node"].pop("nodes", None)  # a directory's listing would only take memory
                results[name] = result["node"]
    return {name: _node_of(batches.client, fields) for name, fields in results.items()}


def _find(response: Response) -> Node | None:
    try:
        return result_of(response, parse_json)
    except RequestError as error:
        if not str(error).startswith(NOT_FOUND):
            raise
        return None


def _node_of(client: Client, fields: Node) -> KeyValue:
    name = fields.get("key", "").rstrip("/") + ("/" if fields.get("dir") else "")
    # A byte that the server has replaced stays invalid, so it equals nothing by accident.
    key, value = (text.encode(errors="surrogatepass") for text in (name, fields.get("value", "")))
    index = fields.get("modifiedIndex", 0)
    is_exact = is_text(value)
    if not is_exact and is_text(key) and (exact := find_exact_value(client, name, index)):
        value = exact
        is_exact = True
    return KeyValue(
        key=key,
        value=value,
        mod_revision=index,
        version=0 if is_exact else LOSSY,
        lease=max(1, fields.get("ttl", 0)) if "expiration" in fields else 0,
    )


def plan(
    batches: Batches,
    prefix: bytes | None,
    wanted: Nodes,
    counts: ChangeCounts,
    *,
    prunes: bool,
    checks_hidden: bool,
) -> Plan:
    """Return the changes that make the tree match `wanted`.

    A stored node that expires is left alone and named, because it is probably a live client's lock
    or registration, unless `wanted` makes it permanent. No hidden key is removed, because a file
    may have been exported without them, but `checks_hidden` names those that are not wanted.

    Raises: CtlError, RequestError.
    """
    client = batches.client
    listing = None if prefix is None else read_tree(client, prefix, wants_hidden=checks_hidden)
    listed = listing.nodes if listing else {}
    hidden = {name for name in listed if not _is_listed(name, prefix)} if checks_hidden else set()
    visible = {name: node for name, node in listed.items() if name not in hidden}
    current = _read_current(batches, prefix, wanted, visible)
    held = find_held(current, wanted)
    pruning = plan_pruning(current, wanted, held, prefix)
    for name in sorted(pruning.obstacles):
        if not prunes or name in pruning.stuck:
            raise _other_type_error(name, can_prune=name not in pruning.stuck)
    skipped = set(pruning.spared) if prunes else set[bytes]()
    writes = list[Change]()
    for name, node in sorted(wanted.items()):
        before = current.get(name)
        if before and before.value == node.value and bool(before.lease) == bool(node.lease):
            # The lengths of the TTLs are not compared, because the stored one counts down.
            counts.unchanged += 1
        elif name in held:
            skipped.add(name)
        else:
            writes.append(Change(name, node.value, before, node.lease))
    for name in sorted(skipped):
        print(f"{shown(name)} was skipped: it has a TTL, so a client may hold it", file=sys.stderr)
    unpruned_count = _report_unpruned(hidden - wanted.keys(), listed)
    changes = [*pruning.first, *writes, *pruning.last] if prunes else writes
    return Plan(changes, len(skipped & wanted.keys()), unpruned_count, len(skipped - wanted.keys()))


def find_held(current: Nodes, wanted: Nodes) -> set[bytes]:
    """Return the stored nodes that expire, and would still do so with the wanted ones written."""
    return _expiring(current, current) & _expiring(current, current | wanted)


def plan_pruning(current: Nodes, wanted: Nodes, held: set[bytes], prefix: bytes | None) -> Pruning:
    """Plan the removal of the nodes that are neither wanted nor `held`.

    The node `prefix` is removed only if it is an obstacle.
    """
    needed = directories_above(wanted) | set(wanted)
    unwanted = set(current) - needed
    obstacles = {name for name in unwanted if _other_type_of(name) in needed}
    surplus = (unwanted - {prefix}) | obstacles
    spared = surplus & held
    kept = spared | directories_above(spared)
    removed = surplus - kept
    blocking = Subtrees(obstacles)
    first = {name for name in removed if name in obstacles or blocking.find_above(name)}
    return Pruning(
        first=_removals(first, current),
        last=_removals(removed - first, current),
        spared=spared,
        obstacles=obstacles,
        stuck=obstacles & kept,
    )


def check_pruned_path(text: str, name: str) -> None:
    """Reject `/a/$unset` and `/a/$unset/b`, which name the wrong tree. Raises: ArgumentsError."""
    if "//" in text or text.endswith("/"):
        raise ArgumentsError(
            f"a name in {name} {EMPTY}; with --prune, write it without a doubled or"
            ' final slash, or as "/." for the root'
        )


def _report_unpruned(hidden: set[bytes], nodes: Nodes) -> int:
    """Name and count those of the hidden nodes that are keys which nothing is going to remove."""
    permanent = hidden - _expiring(hidden, nodes)
    keys = [name for name in permanent if not (is_directory(name) or is_in_locks(name))]
    for name in sorted(keys):
        print(f"{shown(name)} was skipped: it is hidden, and the file lacks it", file=sys.stderr)
    return len(keys)


def _read_current(batches: Batches, prefix: bytes | None, wanted: Nodes, visible: Nodes) -> Nodes:
    """Return the visible nodes below `prefix`, and those in `wanted` that exist elsewhere."""
    current = dict(visible)
    below_keys = Subtrees({name + b"/" for name in current if not is_directory(name)})
    unknown = list[bytes]()
    for name in sorted(wanted):
        is_known = name in current or _other_type_of(name) in current or _is_listed(name, prefix)
        if not is_known and not below_keys.find_above(name):
            unknown.append(name)
    for name, stored in _find_nodes(batches, unknown).items():
        if stored.key == _other_type_of(name):
            raise _other_type_error(stored.key, can_prune=False)
        current[stored.key] = stored
    return current


def _other_type_of(name: bytes) -> bytes:
    """Return the name that a key would have as a directory, or the reverse."""
    return name[:-1] if is_directory(name) else name + b"/"


def _expiring(names: Iterable[bytes], nodes: Nodes) -> set[bytes]:
    """Return the names that have a TTL in `nodes`, or are in a directory that has one there."""
    timed = {name for name, node in nodes.items() if node.lease}
    subtrees = Subtrees(timed)
    return {name for name in names if name in timed or subtrees.find_above(name)}


def _is_listed(name: bytes, prefix: bytes | None) -> bool:
    """Return whether the listing of `prefix` shows this node if it exists."""
    if prefix is None:
        return False
    path = prefix.rstrip(b"/")
    return (name + b"/").startswith(path + b"/") and b"/_" not in name[len(path) :]


def _other_type_error(stored: bytes, *, can_prune: bool) -> CtlError:
    here, there = ("directory", "key") if is_directory(stored) else ("key", "directory")
    remedy = "pass --prune to replace it" if can_prune else "remove it first"
    path = printable(stored.rstrip(b"/"))
    return CtlError(f"{path} is a {here} in the cluster, but a {there} in the file: {remedy}")


def _removals(names: set[bytes], current: Nodes) -> list[Change]:
    """Return deletions, with the contents of a directory before it."""
    return [Change(name, None, current[name]) for name in sorted(names, reverse=True)]


def write_changes(batches: Batches, changes: list[Change], counts: ChangeCounts) -> None:
    """Write the changes, and stop at a conflict. Raises: CtlError, RequestError."""
    for change in changes:
        if not is_text(change.key):
            raise CtlError(f"--prune cannot remove {shown(change.key)}, whose name is not UTF-8")
    progress = Progress(unit="keys", is_transient=True)
    written = {change.key for change in changes if change.value is not None}
    errors = list[Exception]()
    unremoved_count = 0
    try:
        for outcomes in write_in_batches(batches, changes):
            for change, error in outcomes:
                if error is None:
                    counts.count(change)
                elif isinstance(error, NotEmptyError) and change.key[:-1] not in written:
                    print(error, file=sys.stderr)
                    unremoved_count += 1
                else:
                    errors.append(error)
            progress.advance(len(outcomes))
            if errors:
                break
    except (CtlError, RequestError) as error:
        errors.append(error)
    progress.end()
    if unremoved_count:
        errors.append(
            CtlError(
                f"{unremoved_count} of the directories were not removed."
                " Check them with `export`, and delete them with `rm --recursive`"
            )
        )
    if errors:
        if counts.total:
            print(f"{counts.total} changes were applied before the error", file=sys.stderr)
        raise errors[0]


def write_in_batches(
    batches: Batches, changes: list[Change]
) -> Iterator[list[tuple[Change, Outcome]]]:
    """Write a batch, yield its outcomes, and so on. Raises: CtlError, RequestError."""
    ends_s = dict[bytes, float]()
    timed = Subtrees({change.key for change in changes if change.lease})
    for (are_removals, _), run in groupby(changes, lambda change: _run_of(change, timed)):
        for batch in batches.split_changes(
            run, lambda change: (change.key, change.value), are_removals=are_removals
        ):
            _check_directories(batches, batch)
            for change in batch:
                _check_not_expired(change.key, timed, ends_s)
                if change.lease and is_directory(change.key):
                    ends_s[change.key] = time.monotonic() + change.lease
            outcomes = batches.write([_write_of(change) for change in batch])
            yield [
                (change, _explain(change, outcome))
                for change, outcome in zip(batch, outcomes, strict=True)
            ]


def _run_of(change: Change, timed: Subtrees) -> tuple[bool, bytes]:
    """Return what the neighbours in a plan must share, so that batches may reorder them.

    A removal makes room for a write, or is only safe once all else is written. A directory with a
    TTL is filled at once, because it could expire while other keys are written.
    """
    is_removal = change.value is None
    if change.lease and is_directory(change.key):
        return is_removal, change.key
    return is_removal, timed.find_above(change.key)


def shown(name: bytes) -> str:
    """Return a name for a message, with U+FFFD for each byte that the server has replaced."""
    return printable(name.replace("\udc80".encode(errors="surrogatepass"), "\ufffd".encode()))


def _check_not_expired(name: bytes, timed: Subtrees, ends_s: dict[bytes, float]) -> None:
    """Reject a write that would bring an expired directory back without its TTL."""
    directory = name
    while directory := timed.find_above(directory):
        if directory in ends_s and ends_s[directory] <= time.monotonic():
            raise CtlError(
                f"{printable(directory)} expired during the import: raise its TTL in the file"
            )


def _check_directories(batches: Batches, changes: list[Change]) -> None:
    """Read the stored directories, for which the API has no comparison. Raises: ConflictError."""
    indexes = {
        change.key: change.before.mod_revision
        for change in changes
        if change.before and is_directory(change.key)
    }
    for name, now in _find_nodes(batches, list(indexes)).items():
        if (now.key, now.mod_revision) != (name, indexes[name]):
            raise ConflictError(name)


def _write_of(change: Change) -> Write:
    key = os.fsdecode(change.key)
    before = change.before
    is_removal = change.value is None
    query = {"prevIndex": str(before.mod_revision)} if before else {"prevExist": "false"}
    if not is_directory(change.key):
        return Write(key, change.value, change.lease or 0, query, is_removal)
    if before:
        query = {} if is_removal else {"prevExist": "true"}
    return Write(key, None, change.lease or 0, query | {"dir": "true"}, is_removal)


def _explain(change: Change, outcome: Outcome) -> Outcome:
    """Return what the response to a change means for the import."""
    if not isinstance(outcome, RequestError):
        return outcome
    text = str(outcome)
    if change.value is None and text.startswith(NOT_FOUND):
        return None  # a missing node counts as removed, because it may have expired
    if change.value is None and text.startswith(_NOT_EMPTY):
        return NotEmptyError(change.key)
    return ConflictError(change.key) if text.startswith(CONFLICTS) else outcome
