"""The v2 nodes that the source of a restore lacks. `--prune` removes them as `import` does.

Unlike a file, a backup has all hidden keys, so those that it lacks are removed too.
"""

import os
import re
import sys
from collections import Counter
from collections.abc import Iterable
from typing import Final

from etcdpy.cli.etcdctl.commands.edit.changes import Change, ConflictError
from etcdpy.cli.etcdctl.commands.edit.restore_report import Report, Skip, Spared
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.v2.batches import Batches
from etcdpy.cli.etcdctl.v2.client import RequestError
from etcdpy.cli.etcdctl.v2.tree_changes import (
    Listing,
    Nodes,
    NotEmptyError,
    find_held,
    is_directory,
    is_in_locks,
    is_text,
    plan_pruning,
    read_tree,
    write_in_batches,
)
from etcdpy.pb.messages.kv import KeyValue
from etcdpy.server.restore.continuous.extracting import V2Node

#: Matches each byte of a decoded name or value that is not valid UTF-8.
INVALID_BYTE: Final = re.compile("[\udc80-\udcff]")
_OK: Final = 200


class NewerNodes:
    """The newer nodes of one restore. The methods raise CtlError and RequestError."""

    def __init__(self, batches: Batches, report: Report) -> None:
        self._batches = batches
        self._report = report
        self._pruning = plan_pruning(Nodes(), Nodes(), set(), None)
        #: The listed names of newer nodes that look like a node of the source.
        self._lookalikes = list[bytes]()
        self._unlisted: bytes | None = None  # the hidden keys, if the server did not list them

    def find(self, path: str, saved: Iterable[V2Node]) -> None:
        """Compare the cluster's nodes at and below a path with those of the source."""
        wanted = Nodes()
        invalid_nodes = list[V2Node]()
        for node in saved:
            name = _listed_name_of(node)
            wanted[name] = KeyValue(key=name, lease=1 if node.expires_ns else 0)
            if not is_text(name):
                invalid_nodes.append(node)
        top = os.fsencode(path.rstrip("/"))
        listing = self._read(top)
        if listing is None:
            return
        current = listing.nodes
        if not listing.has_hidden and top not in current:
            self._unlisted = top + b"/_*"
        unexplained = Counter(listing.invalid_names) - self._count_stored(invalid_nodes)
        self._lookalikes = [name for name in unexplained.elements() if name in wanted]
        # Only --overwrite can take the TTL from a directory, and so from the keys in it.
        held = find_held(current, wanted if self._report.overwrites else Nodes())
        locks = {name for name in current if is_in_locks(name)}
        self._pruning = plan_pruning(current, wanted, held | locks, None)

    def _read(self, top: bytes) -> Listing | None:
        try:
            return read_tree(self._batches.client, top, wants_hidden=True)
        except (CtlError, RequestError) as error:
            if self._report.prunes:
                raise
            # A listing that is too deep or too slow must not keep the old keys from returning.
            print(f"Warning: newer keys cannot be listed: {error}", file=sys.stderr)
            return None

    def _count_stored(self, nodes: list[V2Node]) -> Counter[bytes]:
        """Count those of the source's nodes that the cluster has, by their listed names."""
        counts = Counter[bytes]()
        for batch in self._batches.split(nodes):
            responses = self._batches.read([node.path for node in batch])
            for node, response in zip(batch, responses, strict=True):
                if response.status == _OK:
                    counts[_listed_name_of(node)] += 1
        return counts

    def makes_room_for(self, path: str) -> bool:
        """Return whether `remove_obstacles` removes a node of the other type from this path."""
        name = os.fsencode(path)
        obstacles = self._pruning.obstacles
        is_blocked = name in obstacles or name + b"/" in obstacles
        is_stuck = name in self._pruning.stuck or name + b"/" in self._pruning.stuck
        return self._report.prunes and is_blocked and not is_stuck

    def plan(self) -> None:
        """Add the newer nodes to the diff."""
        report = self._report
        pruning = self._pruning
        names = [change.key for change in (*pruning.first, *pruning.last)]
        for name in sorted(names + self._lookalikes):
            if not report.prunes:
                report.keep_newer(name, Spared.UNPRUNED)
            elif is_text(name):
                report.plan_removal(name)
            else:
                report.skip(name, Skip.INVALID_NAME)
        for name in sorted(pruning.spared):
            if not is_in_locks(name):
                report.keep_newer(name, Spared.EXPIRING)
            elif not is_directory(name):
                report.keep_newer(name, Spared.LOCK)
        if self._unlisted and report.prunes:
            report.skip(self._unlisted, Skip.UNLISTED)

    def remove_obstacles(self) -> None:
        """With `--prune`, remove the keys that are where a directory was, and the reverse."""
        self._remove(self._pruning.first)

    def remove_others(self) -> None:
        """With `--prune`, remove the remaining newer nodes."""
        self._remove(self._pruning.last)

    def _remove(self, removals: list[Change]) -> None:
        if not self._report.prunes:
            return
        planned = [change for change in removals if is_text(change.key)]
        for outcomes in write_in_batches(self._batches, planned):
            errors = list[Exception]()
            for change, error in outcomes:
                if error is None:
                    self._report.count_removed()
                elif isinstance(error, ConflictError):
                    self._report.skip(change.key, Skip.MODIFIED)
                elif isinstance(error, NotEmptyError):
                    self._report.skip(change.key, Skip.NOT_EMPTY)
                else:
                    errors.append(error)
            if errors:
                raise errors[0]


def _listed_name_of(node: V2Node) -> bytes:
    """Return a node's name as `read_tree` has it, where all invalid bytes look the same."""
    path = INVALID_BYTE.sub("\udc80", node.path)
    return path.encode(errors="surrogatepass") + (b"/" if node.value is None else b"")
