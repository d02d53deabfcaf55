"""Rejects a command line that would change something other than the user meant.

A command that changes something takes no extra argument, no empty name, and none of its own flags
empty or with two values. That is what an unquoted or unset variable makes of a right command. All
of this follows from the command's row in a table, so a new command needs no check of its own.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.go.gotext import go_quote
from etcdpy.cli.common.flags import EMPTY, Options
from etcdpy.cli.etcdctl.errors import ArgumentsError
from etcdpy.cli.etcdctl.parsing.command import Command

#: The arguments that are not names, and may therefore be empty.
_DATA: Final = ("value", "proposal", "-- exec-command arg1 arg2 ...")
#: With these flags, an empty key stands for all keys.
_ALL_KEYS_FLAGS: Final = ("prefix", "from-key")


def check(command: Command, options: Options, arguments: Sequence[str], *, api: int = 3) -> None:
    """Apply the rule to a command line. `api` selects the wording. Raises: CtlError."""
    if command.is_read_only:
        return
    names, required_count = command.read_usage()
    if names and names[-1].endswith("..."):
        names += names[-1:] * (len(arguments) - len(names))
    if not required_count <= len(arguments) <= len(names):
        from etcdpy.cli.etcdctl.parsing.count_errors import count_error

        raise count_error(command, arguments, api)
    if mistake := options.find_mistake(command.flags) or _find_empty(names, arguments, options):
        raise ArgumentsError(f"Error:  {mistake}" if api == 2 else mistake)


def _find_empty(names: Sequence[str], arguments: Sequence[str], options: Options) -> str:
    """Describe the first name that is empty, or return ""."""
    for name, text in zip(names, arguments, strict=False):
        if text or name in _DATA:
            continue
        if name != "key" or "prefix" not in options.flags:
            return f"<{name}> {EMPTY}"
        if not any(map(options.given.get, _ALL_KEYS_FLAGS)):
            return f"<{name}> {EMPTY}; if you mean all keys, add --prefix"
    return ""


def check_range(keys: Sequence[str], options: Options) -> None:
    """Reject two words that make a range by accident, as a key with a space does.

    Without `--range`, the end may differ from the key only from its last character on, as in
    `foo foo9`, `key1 key5` or `a c`. A key of one character has nothing before that, so a longer
    end must begin with it: `del / tmp` would delete every key that begins with a slash.

    Raises: ArgumentsError.
    """
    if len(keys) < 2 or options.is_on("range"):
        return
    key, end = keys
    common_start = key if len(key) == 1 and len(end) > 1 else key[:-1]
    # In `del t1 --prev-kv true` the end is near, but none was meant.
    if not end.startswith(common_start) or end in ("true", "false"):
        raise ArgumentsError(
            f"this means all keys from {go_quote(key)} up to {go_quote(end)}; add --range if you"
            " want that. Otherwise quote a key that has spaces, and write a flag as --FLAG=true"
        )
