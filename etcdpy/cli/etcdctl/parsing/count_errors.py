"""The errors for a wrong number of arguments. They have etcd's wording where etcd has one.

The command tables say how many arguments a command takes, and a command needs no entry here.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.go.gotext import go_quote
from etcdpy.cli.etcdctl.errors import PUT_NEEDS_VALUE, ArgumentsError, CtlError
from etcdpy.cli.etcdctl.parsing.command import Command

#: By command: v3's error for too few arguments, and for too many.
_V3_TEXTS: Final = {
    "alarm disarm": "alarm disarm command accepts no arguments",
    "auth disable": "auth disable command does not accept any arguments",
    "auth enable": "auth enable command does not accept any arguments",
    "cluster resize": "cluster resize needs the new size",
    "compaction": "compaction command needs 1 argument",
    "copy-v2": "copy-v2 needs a v2 prefix; use / for all keys",
    "del": "del command needs one argument as key and an optional argument as range_end",
    "downgrade cancel": "too many arguments",
    "downgrade enable": "too many arguments",
    "downgrade validate": "too many arguments",
    "edit": "edit needs a key",
    "elect": "elect takes one election name argument and an optional proposal argument",
    "import": "import needs a file; use - for stdin",
    "lease grant": "lease grant command needs TTL argument",
    "lease keep-alive": "lease keep-alive command needs lease ID as argument",
    "lease revoke": "lease revoke command needs 1 argument",
    "make-mirror": "make-mirror takes one destination argument",
    "member add": "too many arguments",
    "member promote": "member ID is not provided",
    "member remove": "member ID is not provided",
    "member update": "member ID is not provided",
    "move-leader": "move-leader command needs 1 argument",
    "restore": "restore needs a key; use '' --prefix for all keys",
    "role add": "role add command requires role name as its argument",
    "role delete": "role delete command requires role name as its argument",
    "role grant-permission": (
        "role grant command requires role name, permission type, and key [endkey] as its argument"
    ),
    "role revoke-permission": (
        "role revoke-permission command requires role name and key [endkey] as its argument"
    ),
    "snapshot restore": "snapshot restore requires exactly one argument",
    "snapshot save": "snapshot save expects one argument",
    "txn": "txn command does not accept argument",
    "user add": "user add command requires user name as its argument",
    "user delete": "user delete command requires user name as its argument",
    "user grant-role": "user grant command requires user name and role name as its argument",
    "user passwd": "user passwd command requires user name as its argument",
    "user revoke-role": "user revoke-role requires user name and role name as its argument",
}
#: By command: v3's error for too few arguments only.
_V3_MISSING_TEXTS: Final = {
    "downgrade enable": "TARGET_VERSION not provided",
    "downgrade validate": "TARGET_VERSION not provided",
    "lock": "lock takes a lock name argument and an optional command to execute",
    "member add": "member name not provided",
    "put": PUT_NEEDS_VALUE,
}
#: By command or group: v2's error for too few arguments, and for too many. Its exit code is 1.
_V2_TEXTS: Final = {
    "auth": "No arguments accepted",
    "member add": "Provide a name and a single member peerURL",
    "member remove": "Provide a single member ID",
    "member update": (
        "Provide an ID and a list of comma separated peerURL"
        " (0xabcd http://example.com,http://example1.com)"
    ),
    "role": "Please provide a role name",
    "user": "Please provide a username",
}


def count_error(command: Command, arguments: Sequence[str], api: int) -> CtlError:
    """Return the error for a command that has too few arguments, or too many."""
    names, _ = command.read_usage()
    surplus = arguments[len(names) :]
    text = describe_surplus(surplus[0]) if surplus else f"{names[len(arguments)]} required"
    if api == 2:
        known_text = _V2_TEXTS.get(command.name) or _V2_TEXTS.get(command.name.split()[0])
        return CtlError(known_text) if known_text else ArgumentsError(f"Error:  {text}")
    if not surplus:
        text = _V3_MISSING_TEXTS.get(command.name) or _V3_TEXTS.get(command.name, text)
    elif command.name == "member add" and surplus[0].startswith("http"):
        text = f"too many arguments, did you mean --peer-urls={surplus[0]}"
    else:
        text = _V3_TEXTS.get(command.name, text)
    return ArgumentsError(text)


def describe_surplus(word: str) -> str:
    """Return the error text for the first argument that a command does not take."""
    return (
        f"unexpected argument {go_quote(word)};"
        " check the spelling of the flags, and quote a value that has spaces"
    )
