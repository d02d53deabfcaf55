"""The ID of the cluster's backup timeline, stored in the v2 store where clients cannot access it.

The ID is replicated, so that every leader ships to the same timeline. It is not under `/0`, because
members reject a peer's command that sets an unknown path there. Any release applies a command for
another top-level directory and keeps the result in its snapshots, so this needs no feature level.
"""

from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.paths import BACKUP_TIMELINE
from etcdpy.tree.tree import Tree


def find_timeline(tree: Tree) -> str:
    """Return the timeline's ID, or an empty string if the cluster has none."""
    node = tree.find_node(BACKUP_TIMELINE)
    return "" if node is None else node.value.decode(errors="replace")


def begin_timeline(tree: Tree, timeline: str, now_ns: int) -> Command:
    """Return the command that sets the ID. It fails if another command changes the ID first."""
    node = tree.find_node(BACKUP_TIMELINE)
    if node is None:
        return Command(CommandKind.CREATE, now_ns, BACKUP_TIMELINE, timeline.encode())
    kind, index = CommandKind.COMPARE_AND_SWAP, node.modified_index
    return Command(kind, now_ns, BACKUP_TIMELINE, timeline.encode(), prev_index=index)


def end_timeline() -> Command:
    """Return the command that clears the ID, after which the next leader begins a new timeline."""
    return Command(CommandKind.SET, 0, BACKUP_TIMELINE)
