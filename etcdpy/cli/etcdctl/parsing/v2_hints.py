"""Suggests the v3 equivalent when a command or flag of the v2 API is typed.

A suggestion must never do more than what was typed: a condition stays a condition, a TTL stays a
TTL, and a directory does not become a prefix that also matches its siblings. Where v3 has no such
equivalent, no command is suggested.
"""

import sys
from collections.abc import Collection, Sequence
from itertools import takewhile
from typing import Final, NamedTuple


class _Hint(NamedTuple):
    """The v3 alternative, and optionally an example command with placeholders in capitals."""

    text: str
    example: str = ""


_NO_DIRECTORIES: Final = _Hint("not needed, because v3 has no directories")
_COMMANDS: Final = {
    "backup": _Hint("snapshot save", "etcdctl snapshot save FILE"),
    "cluster-health": _Hint("endpoint health", "etcdctl endpoint health --cluster"),
    "exec-watch": _Hint("watch", "etcdctl watch KEY -- COMMAND"),
    "mkdir": _NO_DIRECTORIES,
    "rm": _Hint("del", "etcdctl del KEY"),
    "rmdir": _Hint("del, for a single key; v3 has no empty directories", "etcdctl del KEY"),
    "set": _Hint("put", "etcdctl put KEY VALUE"),
    "setdir": _NO_DIRECTORIES,
    "updatedir": _Hint("not available: v3 has no directories, so attach a lease to each key"),
}
#: By command and flag: suggestions that replace the one for the command alone.
_VARIANTS: Final = {
    ("exec-watch", "recursive"): _Hint(
        "watch --prefix", "etcdctl watch --prefix DIRECTORY/ -- COMMAND"
    ),
    ("mk", "in-order"): _Hint("not available: use unique keys, and get --sort-by=CREATE"),
    ("rm", "recursive"): _Hint(
        "del --prefix; without the final slash, /app would also delete /application",
        "etcdctl del --prefix DIRECTORY/",
    ),
    ("set", "ttl"): _Hint("put --ttl", "etcdctl put --ttl SECONDS KEY VALUE"),
}
_SAME_VALUE: Final = 'value("KEY") = "OLD"'
_SAME_REVISION: Final = 'mod("KEY") = "REVISION"'
#: By command and flag ("" for the command itself): the comparison that makes it conditional.
_CONDITIONS: Final = {
    ("mk", ""): 'create("KEY") = "0"',
    ("rm", "with-index"): _SAME_REVISION,
    ("rm", "with-value"): _SAME_VALUE,
    ("set", "swap-with-index"): _SAME_REVISION,
    ("set", "swap-with-value"): _SAME_VALUE,
    ("update", ""): 'create("KEY") > "0"',
}
#: By v2 flag: the v3 flag, and the rest of the suggestion.
_FLAGS: Final = {
    "--ca-file": ("cacert", ""),
    "--cert-file": ("cert", ""),
    "--endpoint": ("endpoints", ""),
    "--key-file": ("key", ""),
    "--peers": ("endpoints", ""),
    "--recursive": (
        "prefix",
        " DIRECTORY/; without the final slash, /app would also match /application",
    ),
    "--sort": ("order", "=ASCEND"),
    "--timeout": ("command-timeout", ""),
    "--total-timeout": ("command-timeout", ""),
    "--username": ("user", ""),
}


def suggest_command(name: str, words: Sequence[str]) -> bool:
    """Return whether `name` is a v2 command, and if so print its v3 equivalent.

    `words` is the command line.
    """
    hint = _find_hint(name, _flag_names(words))
    if hint is not None:
        _print(name, hint)
    return hint is not None


def suggest_flag(flag: str, known: Collection[str]) -> None:
    """Print the v3 equivalent of a v2 flag, provided that the equivalent is in `known`."""
    name, rest = _FLAGS.get(flag, ("", ""))
    if name in known:
        _print(flag, _Hint(f"--{name}{rest}"))
    elif flag in ("--read", "--readwrite") and "no-password" in known:
        # Only `user add` has --no-password, so that flag identifies the command.
        _print(flag, _Hint("role add, role grant-permission and user grant-role"))


def _flag_names(words: Sequence[str]) -> set[str]:
    """Return the flag names on a v2 command line, where one dash and two are equivalent."""
    names = {
        word.lstrip("-").partition("=")[0]
        for word in takewhile(lambda word: word != "--", words)
        if word.startswith("-") and not word.endswith("=false")
    }
    return {"recursive" if name == "r" else name for name in names}


def _find_hint(name: str, flags: set[str]) -> _Hint | None:
    conditions = [
        condition
        for (command, flag), condition in _CONDITIONS.items()
        if command == name and (not flag or flag in flags)
    ]
    if conditions and "in-order" not in flags:
        return _transaction(name, conditions, has_ttl="ttl" in flags)
    variants = (_VARIANTS.get((name, flag)) for flag in sorted(flags))
    return next(filter(None, variants), _COMMANDS.get(name))


def _transaction(name: str, conditions: list[str], *, has_ttl: bool) -> _Hint:
    text = "txn, which prints FAILURE if the comparison fails"
    request = "put KEY VALUE"
    if name == "rm":
        request = "del KEY"
    elif has_ttl:
        text = f"{text}; lease grant gives a LEASE"
        request = "put --lease=LEASE KEY VALUE"
    lines = r"\n".join([*conditions, "", request, "", "", ""])
    return _Hint(text, f"printf '{lines}' | etcdctl txn")


def _print(word: str, hint: _Hint) -> None:
    text = f"{word} belongs to the v2 API (ETCDCTL_API=2); in v3: {hint.text}"
    print(f"etcdctl: {text}" + (f":\n    {hint.example}" if hint.example else ""), file=sys.stderr)
