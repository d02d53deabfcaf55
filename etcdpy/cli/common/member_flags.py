"""Applies the rule for a command's flags to the member's flags of `restore` and its like."""

from typing import Final

from etcdpy.cli.common.flags import Flag, Options
from etcdpy.server.settings.sources import CONFIG_FILE_FLAG, CommandLine, UsageError

#: These say where the new directory is, and which member it belongs to, so they count as the
#: command's own. A script may pass on all of a member's other flags, of which many are empty.
_OWN_FLAGS: Final = (
    Flag(CONFIG_FILE_FLAG, "", ""),
    Flag("data-dir", "", ""),
    Flag("wal-dir", "", "", may_be_empty=True),
    Flag("name", "", ""),
    Flag("initial-advertise-peer-urls", "", ""),
    Flag("initial-cluster", "", ""),
    Flag("initial-cluster-token", "", "", may_be_empty=True),
)


def check(line: CommandLine) -> None:
    """Reject such a flag if it is empty or has two values. Raises: UsageError."""
    options = Options(_OWN_FLAGS)
    for name, text in line.texts:
        if name in options.flags:
            options.store(name, text)
    if mistake := options.find_mistake(_OWN_FLAGS):
        raise UsageError(mistake)
