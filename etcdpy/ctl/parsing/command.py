"""What the tables of commands are made of."""

from typing import NamedTuple

from etcdpy.ctl.parsing.flags import Flag


class Command(NamedTuple):
    """A command; without a function it is a group of others."""

    name: str
    arguments: str
    summary: str
    handler: str = ""
    flags: tuple[Flag, ...] = ()
    shared_flags: tuple[Flag, ...] = ()  # a group's, which all of its commands have

    @property
    def last_word(self) -> str:
        """What it is called within its group."""
        return self.name.rpartition(" ")[2]
