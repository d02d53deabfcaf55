"""The row type of the command tables."""

from typing import NamedTuple

from etcdpy.cli.common.flags import Flag


class Command(NamedTuple):
    """A command, or a group of subcommands if `handler` is empty."""

    name: str
    arguments: str
    summary: str
    handler: str = ""
    flags: tuple[Flag, ...] = ()
    shared_flags: tuple[Flag, ...] = ()  # the flags that a group passes on to its subcommands

    @property
    def last_word(self) -> str:
        """The command's name within its group."""
        return self.name.rpartition(" ")[2]
