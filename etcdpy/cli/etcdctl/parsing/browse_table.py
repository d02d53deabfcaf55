"""The commands and flags for browsing keys and their history. etcd's etcdctl does not have them."""

from typing import Final

from etcdpy.cli.common.flags import Flag
from etcdpy.cli.etcdctl.parsing.command import Command

#: Extension flags of `get`.
GET_FLAGS: Final = (
    Flag("must-exist", False, "exit with code 6 if no key is found"),
    Flag("raw", False, "print only the bytes of the values, without a trailing newline"),
    Flag("reveal", False, "show the data of Kubernetes Secrets; requires --write-out=k8s"),
    Flag("tree", False, "draw the keys as a tree, splitting them at slashes"),
)

READ_REVISION: Final = Flag("rev", 0, "read the keys at this revision; 0 means the latest")

BROWSING: Final = (
    Command("ls", "[directory] [options]", "List keys like a directory, splitting them at slashes",
            "browse.listing.ls", (
        Flag("recursive", False, "list all keys below the directory, at any depth", "r"),
        READ_REVISION,
    ), is_read_only=True),
    Command("count", "[prefix] [options]", "Count the keys under a prefix",
            "browse.disk_usage.count", (READ_REVISION,), is_read_only=True),
    Command("du", "[prefix] [options]", "Show the total size and key count of each directory",
            "browse.disk_usage.disk_usage", (
        Flag("depth", 1, "number of directory levels to show"),
        Flag("human", False, "print sizes with units, such as 8.2 kB; the default on a terminal"),
        READ_REVISION,
    ), is_read_only=True),
    Command("history", "<key> [options]", "List the revisions of a key since the last compaction",
            "browse.history.history", is_read_only=True),
    Command("diff", "<key> [options]", "Show how a key's value changed between two revisions",
            "browse.diff.diff", (
        Flag("rev", "", "revisions to compare, as A..B; the default is the key's latest change"),
        Flag("reveal", False, "show the data of Kubernetes Secrets"),
    ), is_read_only=True),
)  # fmt: skip
