"""The row type of the command tables."""

from typing import NamedTuple

from etcdpy.cli.common.flags import Flag


class Command(NamedTuple):
    """A command, or a group of subcommands if `handler` is empty.

    `arguments` is the usage, such as `<key> [value]`. Unless the command `is_read_only`, `mistakes`
    checks each command line against it.
    """

    name: str
    arguments: str
    summary: str
    handler: str = ""
    flags: tuple[Flag, ...] = ()
    shared_flags: tuple[Flag, ...] = ()  # the flags that a group passes on to its subcommands
    is_read_only: bool = False

    @property
    def last_word(self) -> str:
        """The command's name within its group."""
        return self.name.rpartition(" ")[2]

    def read_usage(self) -> tuple[list[str], int]:
        """Return the arguments' names, and how many are required. A last `NAME...` can repeat."""
        usage = self.arguments.replace("[options]", "")
        parts = usage.replace(">", "]").split("]")[:-1]
        return [part.strip(" <[") for part in parts], usage.count("<")
