"""TreeMachine: the tree as one of the machines that the log drives (`base.machine.Machine`).

This is all that replication sees of the tree.  The tree calls nobody: what its owner has to hear of
goes through the two functions that are given here.
"""

from collections.abc import Callable

from etcdpy.base.levels import V2
from etcdpy.tree import members
from etcdpy.tree.command import Command, CommandKind, decode
from etcdpy.tree.replacement import notify_replayed, replace_state
from etcdpy.tree.snapshot_content import Capture
from etcdpy.tree.snapshot_restore import Restorer
from etcdpy.tree.tree import APPLY, Outcome, Tree

#: Of the machine; it stands in logs on disk.
NUMBER = 1
_SYNC = int(CommandKind.SYNC)  # an enum's member costs more to look at, each time


class ClusterRestorer(Restorer):
    """Makes a tree that has the rows of a cluster's members, as they are read later."""

    def finish(self) -> Tree:
        """Return the restored tree.  Raises: ContentError."""
        tree = super().finish()
        members.check_rows(tree)
        return tree


class TreeMachine:
    """The commands and the state of one tree.  `on_sync` is told of each SYNC that was applied."""

    def __init__(self, tree: Tree, wake_watchers: Callable[[], None]) -> None:
        """`wake_watchers` is called when the tree's hub has some that were told something."""
        self.number = NUMBER
        self.name = "tree"
        self.since = V2
        self.tree = tree
        self._hub = tree.hub
        self._wake_watchers = wake_watchers
        self.on_sync: Callable[[Command], None] | None = None

    def decode(self, data: bytes, /) -> Command:
        """Return the command that an entry holds.  Raises: ValueError."""
        return decode(data)

    def check(self, command: Command, /) -> None:
        """Raise ValueError for what would touch the rows of members."""
        members.check_command(command)

    def apply(self, command: Command, place: object, /) -> Outcome:
        """Do it; a command depends on nothing but the tree.  Raises: EtcdError."""
        outcome = APPLY[command.kind](self.tree, command)
        if command.kind == _SYNC and self.on_sync is not None:
            self.on_sync(command)
        return outcome

    def notify_watchers(self) -> None:
        """Wake whom the last command told something."""
        if self._hub.ready:
            self._wake_watchers()

    def capture(self) -> Capture:
        """Begin to take all rows."""
        return Capture(self.tree)

    def restorer(self) -> Restorer:
        """Return what makes a tree from rows."""
        return ClusterRestorer()

    def replace(self, state: Tree, /) -> None:
        """Give the tree the state of another, which is the same one at a later index."""
        jump = replace_state(self.tree, state)
        for watcher in jump.cut:
            if watcher.owner is not None:
                watcher.owner.cut()
        for event in jump.events:
            notify_replayed(self._hub, event)
            self._wake_watchers()

    def digest(self) -> bytes:
        """Return the tree's digest."""
        return self.tree.digest()
