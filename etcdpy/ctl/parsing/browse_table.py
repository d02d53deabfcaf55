"""The commands and flags for browsing keys and their history. etcd's etcdctl does not have them."""

from typing import Final

from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.flags import Flag

#: Extension flags of `get`.
GET_FLAGS: Final = (
    Flag("must-exist", False, "exit with 6 if there is no such key"),
    Flag("raw", False, "the value's bytes alone, without a line end"),
    Flag("tree", False, "draw keys as a tree, by their slashes"),
)

_REV: Final = Flag("rev", 0, "as it was at this revision")

BROWSING: Final = (
    Command("ls", "[directory] [options]", "Show the keys and directories in a directory",
            "browse.listing.ls", (
        Flag("recursive", False, "all keys below it", "r"),
        _REV,
    )),
    Command("count", "[prefix] [options]", "Show how many keys begin so", "browse.disk_usage.count", (_REV,)),
    Command("du", "[prefix] [options]", "Show the size and number of keys of each directory",
            "browse.disk_usage.disk_usage", (
        Flag("depth", 1, "so many levels of directories"),
        Flag("human", False, "sizes as 8.2 kB; on a terminal they are"),
        _REV,
    )),
    Command("history", "<key> [options]", "Show all revisions of a key that are still there",
            "browse.history.history"),
    Command("diff", "<key> [options]", "Show how a value has changed", "browse.diff.diff", (
        Flag("rev", "", "A..B: from one revision to another; without it, what changed last"),
    )),
)  # fmt: skip
