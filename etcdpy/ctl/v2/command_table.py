"""The command table of etcdctl for the v2 API: names, flags, help texts and handlers.

A handler is named as `module.function`. In a name of two words, the first is the group.
Source: spec/v2/etcdctl2.md.
"""

from typing import Final

from etcdpy.base.durations import NS_PER_S
from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.flags import Flag

HELP: Final = Flag("help", False, "show this help", "h")

GLOBAL_FLAGS: Final = (
    Flag("debug", False, "show each request as a curl command"),
    Flag("no-sync", False, "ask the given servers alone, not all that they name"),
    Flag("output", "simple", "format: simple, extended or json", "o"),
    Flag("discovery-srv", "", "domain whose SRV records name the servers", "D"),
    Flag("insecure-discovery", False, "take servers without TLS from SRV records"),
    Flag("peers", "", "former name of --endpoints", "C"),
    Flag("endpoint", "", "former name of --endpoints"),
    Flag("endpoints", "", "servers, separated by commas; 127.0.0.1, ports 2379 and 4001"),
    Flag("cert-file", "", "file of our certificate"),
    Flag("key-file", "", "file of our certificate's key"),
    Flag("ca-file", "", "file of the authorities that servers' certificates are checked with"),
    Flag("username", "", "name:password; asks for a password that is not given", "u"),
    Flag("timeout", 2 * NS_PER_S, "how long a server may take to answer", is_duration=True),
    Flag(
        "total-timeout", 5 * NS_PER_S, "how long a command may take, but a watch", is_duration=True
    ),
    HELP,
    Flag("version", False, "show the version", "v"),
)

_TTL: Final = Flag("ttl", 0, "seconds to live")
_SORT: Final = Flag("sort", False, "in the order of their names")
_QUORUM: Final = Flag("quorum", False, "as a majority of members knows it", "q")
_AFTER: Final = Flag("after-index", 0, "begin behind this index")
_ROLES: Final = Flag("roles", (), "a role; can be given several times")
_PERMISSION_FLAGS: Final = (
    Flag("path", "", "the key, or all that begin with what stands before a last *"),
    Flag("read", False, "to read"),
    Flag("write", False, "to write"),
    Flag("readwrite", False, "to read and to write", "rw"),
)

COMMANDS: Final = (
    Command("backup", "", "copy the data directory of a member that is stopped", "members.backup", (
        Flag("data-dir", "", "the data directory"),
        Flag("wal-dir", "", "the directory of its log, if that is elsewhere"),
        Flag("backup-dir", "", "where the copy is made"),
        Flag("backup-wal-dir", "", "where the copy of the log is made, if elsewhere"),
        Flag("with-v3", False, "copy v3 data too; it cannot be left out"),
    )),
    Command("cluster-health", "", "tell whether each member is well", "members.health", (
        Flag("forever", False, "look again every 10 seconds", "f"),
    )),
    Command("import", "", "write the keys of a snapshot of etcd 0.4", "importing.import_snapshot", (
        Flag("snap", "", "the snapshot's file"),
        Flag("hidden", (), "a hidden directory to take along; can be given several times"),
        Flag("c", 10, "how many keys are written concurrently"),
    )),
    Command("mk", "<key> <value>", "make a key that is not there yet", "keys.make", (
        Flag("in-order", False, "make a key of the next number in the directory <key>"), _TTL,
    )),
    Command("mkdir", "<key>", "make a directory that is not there yet", "keys.make_dir", (_TTL,)),
    Command("rm", "<key>", "remove a key or a directory", "keys.remove", (
        Flag("dir", False, "an empty directory too"),
        Flag("recursive", False, "a directory with all that is in it", "r"),
        Flag("with-value", "", "only if this is its value"),
        Flag("with-index", 0, "only if this is its index"),
    )),
    Command("rmdir", "<key>", "remove a key or an empty directory", "keys.remove_dir"),
    Command("get", "<key>", "show the value of a key", "keys.get", (_SORT, _QUORUM)),
    Command("ls", "[key]", "show the keys in a directory", "keys.list_keys", (
        _SORT,
        Flag("recursive", False, "those in its directories too", "r"),
        Flag("p", False, "put a / behind directories"),
        _QUORUM,
    )),
    Command("set", "<key> <value>", "give a key a value; without one, all of stdin", "keys.put", (
        _TTL,
        Flag("swap-with-value", "", "only if this is its value"),
        Flag("swap-with-index", 0, "only if this is its index"),
    )),
    Command("setdir", "<key>", "make a directory, in the place of a key too", "keys.put_dir",
            (_TTL,)),
    Command("update", "<key> <value>", "give a key that is there a value", "keys.update", (_TTL,)),
    Command("updatedir", "<key>", "give a directory that is there a time to live",
            "keys.update_dir", (_TTL,)),
    Command("watch", "<key>", "wait for a change and show it", "watch.watch", (
        Flag("forever", False, "go on until Ctrl-C", "f"),
        _AFTER,
        Flag("recursive", False, "changes of all below it too", "r"),
    )),
    Command("exec-watch", "<key> -- <command> [args...]", "run a command for each change",
            "watch.run_each", (
        _AFTER,
        Flag("recursive", False, "for changes of all below it too", "r"),
    )),
    Command("member", "", "members of the cluster"),
    Command("member list", "", "show all members", "members.list_members"),
    Command("member add", "<name> <peerURL>", "announce a member", "members.add"),
    Command("member remove", "<memberID>", "remove a member", "members.remove"),
    Command("member update", "<memberID> <peerURLs>", "give a member other URLs", "members.update"),
    Command("user", "", "users"),
    Command("user add", "<user>", "add a user, as name or name:password", "users.add"),
    Command("user get", "<user>", "show a user's roles", "users.get"),
    Command("user list", "", "show all users", "users.list_users"),
    Command("user remove", "<user>", "remove a user", "users.remove"),
    Command("user grant", "<user>", "give a user roles", "users.grant", (_ROLES,)),
    Command("user revoke", "<user>", "take roles from a user", "users.revoke", (_ROLES,)),
    Command("user passwd", "<user>", "give a user another password", "users.change_password"),
    Command("role", "", "roles, which say who may do what"),
    Command("role add", "<role>", "add a role", "users.add_role"),
    Command("role get", "<role>", "show what a role may do", "users.get_role"),
    Command("role list", "", "show all roles", "users.list_roles"),
    Command("role remove", "<role>", "remove a role", "users.remove_role"),
    Command("role grant", "<role>", "let a role read or write keys", "users.grant_role", _PERMISSION_FLAGS),
    Command("role revoke", "<role>", "take keys from a role", "users.revoke_role", _PERMISSION_FLAGS),
    Command("auth", "", "whether users have to log in"),
    Command("auth enable", "", "from now on", "users.enable_auth"),
    Command("auth disable", "", "no longer", "users.disable_auth"),
    Command("help", "[command]", "show the help of a command", "help.help_on"),
)  # fmt: skip

#: The root command, which stands for `etcdctl` without a subcommand.
ROOT: Final = Command("", "", "a client for etcd's v2 API", flags=GLOBAL_FLAGS)


def subcommands_of(group: Command) -> list[Command]:
    """Return a group's subcommands in table order."""
    return [command for command in COMMANDS if command.name.rpartition(" ")[0] == group.name]


def find_subcommand(group: Command, word: str) -> Command | None:
    """Return the subcommand that `word` names, if any."""
    word = "help" if word == "h" and group is ROOT else word
    return next((command for command in subcommands_of(group) if command.last_word == word), None)
