"""The command table of etcdctl for the v3 API: names, flags, help texts and handlers.

Help, completion and suggestions are generated from this table. A handler is named by its path below
`commands/` and imported only when it runs. In a name of two words, the first is the group.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.durations import NS_PER_S
from etcdpy.ctl.parsing.browse_table import BROWSING, GET_FLAGS
from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.edit_table import DELETE_FLAGS, EDITING, PUT_FLAGS, STATE_FLAGS
from etcdpy.ctl.parsing.flags import Flag, strip_flags

HELP: Final = Flag("help", False, "show this help", "h")

CONTEXT: Final = Flag("context", "", "cluster of the file etcdctl/contexts.yml")

GLOBAL_FLAGS: Final = (
    Flag("auth-jwt-token", "", "JWT to authenticate with, instead of --user and --password"),
    Flag("cacert", "", "file of the authorities that servers' certificates are checked with"),
    Flag("cert", "", "file of our certificate"),
    Flag("command-timeout", 5 * NS_PER_S, "how long a short command may take", is_duration=True),
    CONTEXT,
    Flag("debug", False, "show all settings"),
    Flag(
        "dial-timeout",
        2 * NS_PER_S,
        "time limit of one connection attempt; 0 means 20s",
        is_duration=True,
    ),
    Flag("discovery-srv", "", "domain whose SRV records name the endpoints", "d"),
    Flag("discovery-srv-name", "", "what those records' service name ends in"),
    Flag("endpoints", ("127.0.0.1:2379",), "servers, separated by commas"),
    HELP,
    Flag("hex", False, "show each byte of keys and values as \\x00"),
    Flag("insecure-discovery", True, "take endpoints without TLS from SRV records"),
    Flag("insecure-skip-tls-verify", False, "believe any certificate; for tests only"),
    Flag("insecure-transport", True, "no TLS where an endpoint does not say"),
    Flag(
        "keepalive-time",
        2 * NS_PER_S,
        "ping a silent server after this time (at least 10s); 0 disables pings",
        is_duration=True,
    ),
    Flag(
        "keepalive-timeout",
        6 * NS_PER_S,
        "switch endpoints if a ping gets no response within this time",
        is_duration=True,
    ),
    Flag("key", "", "file of our certificate's key"),
    Flag("max-recv-bytes", 0, "largest response to accept, in bytes; 0 means 2 GiB - 1"),
    Flag("max-request-bytes", 0, "largest request to send, in bytes; 0 means 2 MiB"),
    Flag("password", "", "the user's password; --user is then the name alone"),
    Flag("user", "", "name:password; asks for a password that is not given"),
    Flag(
        "write-out",
        "simple",
        "format: fields, json, jsonl, k8s, protobuf, simple, table or text-json",
        "w",
    ),
)


_PREFIX: Final = Flag("prefix", False, "all keys that begin with the given one")
_FROM_KEY: Final = Flag("from-key", False, "the given key and all that sort behind it")
_PREV_KV: Final = Flag("prev-kv", False, "show what was there before")
_CONSISTENCY: Final = Flag(
    "consistency", "l", "l(inearizable), or s(erializable): what this member has"
)
_RANGE: Final = "[options] <key> [range_end]"
_INTERACTIVE: Final = Flag("interactive", True, "ask for the password; else it is read from stdin")
_PEER_URLS: Final = Flag("peer-urls", "", "URLs for the other members, separated by commas")
_CHECK_FLAGS: Final = (
    Flag("auto-compact", False, "compact the history afterwards"),
    Flag("auto-defrag", False, "defragment the member afterwards"),
    Flag("load", "s", "how much: s(mall), m(edium), l(arge) or xl"),
)
_COMPLETION_FLAGS: Final = (Flag("no-descriptions", False, "names alone"),)

COMMANDS: Final = (
    Command("get", _RANGE, "Show keys and their values", "kv.keys.get", (
        _CONSISTENCY,
        Flag("count-only", False, "only how many there are"),
        _FROM_KEY,
        Flag("keys-only", False, "no values"),
        Flag("limit", 0, "as many at most"),
        Flag("max-create-rev", 0, "only keys created at or before this revision"),
        Flag("max-mod-rev", 0, "only keys last modified at or before this revision"),
        Flag("min-create-rev", 0, "only keys created at or after this revision"),
        Flag("min-mod-rev", 0, "only keys last modified at or after this revision"),
        Flag("order", "", "ASCEND or DESCEND"),
        _PREFIX,
        Flag("print-value-only", False, "values alone, in the simple format"),
        Flag("rev", 0, "as they were at this revision"),
        Flag("sort-by", "", "CREATE, KEY, MODIFY, VALUE or VERSION"),
        Flag("stream", False, "read the keys with RangeStream, which needs the API of etcd 3.7"),
        *GET_FLAGS,
    )),
    Command("put", "[options] <key> <value>", "Store a value; without one, all of stdin",
            "kv.keys.put", (
        Flag("ignore-lease", False, "leave the key's lease as it is"),
        Flag("ignore-value", False, "leave the key's value as it is"),
        Flag("lease", "0", "id of the lease that the key is to end with"),
        _PREV_KV,
        *PUT_FLAGS,
    )),
    Command("del", _RANGE, "Delete keys", "kv.keys.delete", (
        _FROM_KEY,
        _PREFIX,
        _PREV_KV,
        Flag("range", False, "two keys are meant as a range"),
        *DELETE_FLAGS,
    )),
    Command("txn", "[options]", "Do several requests at once, or others", "kv.txn.txn", (
        Flag("interactive", False, "say what is to be typed", "i"),
    )),
    Command("compaction", "[options] <revision>", "Forget history up to a revision",
            "kv.keys.compact", (
        Flag("physical", False, "wait until it is gone from the disk"),
    )),
    Command("alarm", "<subcommand>", "Alarms of members"),
    Command("alarm disarm", "", "End all alarms", "cluster.maintenance.disarm"),
    Command("alarm list", "", "Show all alarms", "cluster.maintenance.list_alarms"),
    Command("defrag", "", "Defragment the members at the endpoints", "cluster.maintenance.defragment", (
        Flag("cluster", False, "all members of the cluster"),
        Flag("data-dir", "", "a data directory that no server uses"),
    )),
    Command("downgrade", "<subcommand>", "Downgrade an etcd cluster; does not apply to etcdpy"),
    Command("downgrade cancel", "", "Cancel the downgrade in progress", "cluster.downgrade.downgrade"),
    Command("downgrade enable", "<TARGET_VERSION>", "Start a downgrade of an etcd cluster",
            "cluster.downgrade.downgrade"),
    Command("downgrade validate", "<TARGET_VERSION>",
            "Check whether an etcd cluster can be downgraded to a version", "cluster.downgrade.downgrade"),
    Command("endpoint", "<subcommand>", "Servers, one by one", shared_flags=(
        Flag("cluster", False, "all members of the cluster"),
    )),
    Command("endpoint hashkv", "", "Hash all keys of each", "cluster.endpoint.hashkv", (
        Flag("rev", 0, "up to this revision"),
    )),
    Command("endpoint health", "", "Tell whether each answers", "cluster.endpoint.health"),
    Command("endpoint status", "", "Show version, size, leader and log of each", "cluster.endpoint.status"),
    Command("move-leader", "<member-id>", "Let another member lead", "cluster.member.move_leader"),
    Command("watch", "[options] [key or prefix] [range_end] [--] [command args…]",
            "Show changes as they come", "kv.watch.watch", (
        Flag("interactive", False, "read watches from stdin", "i"),
        _PREFIX,
        _PREV_KV,
        Flag("progress-notify", False, "hear from the server while nothing changes"),
        Flag("rev", 0, "begin with this revision"),
        *STATE_FLAGS,
    )),
    Command("version", "", "Show the version of this command", "shell.version.version"),
    Command("lease", "<subcommand>", "Leases"),
    Command("lease grant", "<ttl>", "Make a lease of so many seconds", "concurrency.lease.grant"),
    Command("lease keep-alive", "[options] <lease-id>", "Renew a lease", "concurrency.lease.keep_alive", (
        Flag("once", False, "renew it once and end"),
    )),
    Command("lease list", "", "Show all leases", "concurrency.lease.list_leases"),
    Command("lease revoke", "<lease-id>", "End a lease and delete its keys", "concurrency.lease.revoke"),
    Command("lease timetolive", "<lease-id> [options]", "Show how long a lease lives",
            "concurrency.lease.time", (
        Flag("keys", False, "show its keys"),
    )),
    Command("member", "<subcommand>", "Members of the cluster"),
    Command("member add", "<name> [options]", "Add a member", "cluster.member.add", (
        Flag("learner", False, "one that does not vote yet"),
        _PEER_URLS,
    )),
    Command("member list", "", "Show all members", "cluster.member.list_members", (_CONSISTENCY,)),
    Command("member promote", "<member-id>", "Let a learner vote", "cluster.member.promote"),
    Command("member remove", "<member-id>", "Remove a member", "cluster.member.remove"),
    Command("member update", "<member-id> [options]", "Give a member other URLs", "cluster.member.update", (
        _PEER_URLS,
    )),
    Command("snapshot", "<subcommand>", "Copies of all data"),
    Command("snapshot restore", "<filename> [options]", "Make a data directory of a copy",
            "storage.snapshot.restore", (
        Flag("bump-revision", 0, "raise the revision by as much"),
        Flag("data-dir", "", "the new directory; NAME.etcd if not given"),
        Flag("initial-advertise-peer-urls", "http://localhost:2380", "its URLs for others"),
        Flag("initial-cluster", "default=http://localhost:2380", "all members that begin so"),
        Flag("initial-cluster-token", "etcd-cluster", "what makes the cluster another one"),
        Flag("initial-memory-map-size", 0, "has no effect: etcdpy does not map its data"),
        Flag("mark-compacted", False, "what is older than the raise counts as compacted"),
        Flag("name", "default", "the member's name"),
        Flag("skip-hash-check", False, "take a file without a hash"),
        Flag("wal-dir", "", "directory of the log"),
    )),
    Command("snapshot save", "<filename>", "Copy all data of a member to a file", "storage.snapshot.save"),
    Command("snapshot status", "<filename>", "Show what a copy has", "storage.snapshot.status"),
    Command("make-mirror", "[options] <destination>", "Copy keys to another cluster, and go on",
            "kv.mirror.mirror", (
        Flag("dest-cacert", "", "as --cacert, for the destination"),
        Flag("dest-cert", "", "as --cert"),
        Flag("dest-insecure-transport", True, "as --insecure-transport"),
        Flag("dest-key", "", "as --key"),
        Flag("dest-password", "", "as --password"),
        Flag("dest-prefix", "", "what --prefix becomes there"),
        Flag("dest-user", "", "as --user"),
        Flag("max-txn-ops", 128, "maximum number of operations in one destination transaction"),
        Flag("no-dest-prefix", False, "leave the prefix out there"),
        Flag("prefix", "", "keys that begin so"),
        *STATE_FLAGS,
    )),
    Command("lock", "<lockname> [exec-command arg1 arg2 ...]", "Hold a lock, or run a command",
            "concurrency.lock.lock", (
        Flag("ttl", 10, "seconds until the lock of one who is gone ends"),
    )),
    Command("elect", "<election-name> [proposal]", "Be elected, or hear who is", "concurrency.lock.elect", (
        Flag("listen", False, "hear who is", "l"),
    )),
    Command("auth", "<enable, disable or status>", "Whether users have to log in"),
    Command("auth disable", "", "Let everybody do everything", "auth.users.disable_auth"),
    Command("auth enable", "", "Judge each call by its user", "auth.users.enable_auth"),
    Command("auth status", "", "Show whether it is so", "auth.users.auth_status"),
    Command("user", "<subcommand>", "Users"),
    Command("user add", "<user name or user:password> [options]", "Add a user", "auth.users.add", (
        _INTERACTIVE,
        Flag("new-user-password", "", "the new user's password"),
        Flag("no-password", False, "a user who logs in by a certificate alone"),
    )),
    Command("user delete", "<user name>", "Delete a user", "auth.users.delete"),
    Command("user get", "<user name> [options]", "Show a user's roles", "auth.users.get", (
        Flag("detail", False, "show what these may do"),
    )),
    Command("user grant-role", "<user name> <role name>", "Give a user a role", "auth.users.grant_role"),
    Command("user list", "", "Show all users", "auth.users.list_users"),
    Command("user passwd", "<user name> [options]", "Give a user another password",
            "auth.users.passwd", (
        _INTERACTIVE,
    )),
    Command("user revoke-role", "<user name> <role name>", "Take a role from a user",
            "auth.users.revoke_role"),
    Command("role", "<subcommand>", "Roles, and what they may do"),
    Command("role add", "<role name>", "Add a role", "auth.roles.add"),
    Command("role delete", "<role name>", "Delete a role", "auth.roles.delete"),
    Command("role get", "<role name>", "Show what a role may do", "auth.roles.get"),
    Command("role grant-permission", "[options] <role name> <permission type> <key> [endkey]",
            "Let a role read, write or readwrite keys", "auth.roles.grant", (_FROM_KEY, _PREFIX)),
    Command("role list", "", "Show all roles", "auth.roles.list_roles"),
    Command("role revoke-permission", "<role name> <key> [endkey]", "Take keys from a role",
            "auth.roles.revoke", (_FROM_KEY, _PREFIX)),
    Command("check", "<subcommand>", "Whether the cluster is fast enough"),
    Command("check datascale", "[options]", "Store much and show the memory for it",
            "cluster.check.scale", (
        *_CHECK_FLAGS, Flag("prefix", "/etcdctl-check-datascale/", "where keys are stored for it"),
    )),
    Command("check perf", "[options]", "Write for a minute and judge the times", "cluster.check.perf", (
        *_CHECK_FLAGS, Flag("prefix", "/etcdctl-check-perf/", "where keys are stored for it"),
    )),
    Command("completion", "", "Scripts by which shells complete commands"),
    Command("completion bash", "", "For bash", "shell.completion.write", _COMPLETION_FLAGS),
    Command("completion fish", "", "For fish", "shell.completion.write", _COMPLETION_FLAGS),
    Command("completion powershell", "", "For PowerShell", "shell.completion.write",
            _COMPLETION_FLAGS),
    Command("completion words", "-- [words]", "What may follow words, for these scripts",
            "shell.candidates.show", _COMPLETION_FLAGS),
    Command("completion zsh", "", "For zsh", "shell.completion.write", _COMPLETION_FLAGS),
    Command("options", "", "Show the global flags", "shell.help.show_options"),
    *BROWSING,
    *EDITING,
    Command("help", "[command]", "Show the help of a command", "shell.help.help_on"),
)  # fmt: skip

#: By command name: the flags that etcdpy adds to etcd's commands.
EXTENSION_FLAGS: Final = {
    "": (CONTEXT,),
    "get": GET_FLAGS,
    "put": PUT_FLAGS,
    "del": DELETE_FLAGS,
    "watch": STATE_FLAGS,
    "make-mirror": STATE_FLAGS,
}

#: The root command, which stands for `etcdctl` without a subcommand.
ROOT: Final = Command("", "", "A client for etcd's v3 API", shared_flags=GLOBAL_FLAGS)


def group_of(command: Command) -> Command:
    """Return the group that contains a command."""
    name = command.name.rpartition(" ")[0]
    return next((candidate for candidate in COMMANDS if candidate.name == name), ROOT)


def subcommands_of(group: Command) -> list[Command]:
    """Return a group's subcommands in table order."""
    return [candidate for candidate in COMMANDS if candidate.name.rpartition(" ")[0] == group.name]


def flags_of(command: Command) -> tuple[Flag, ...]:
    """Return all flags that a command accepts, including the inherited ones."""
    if command is ROOT:
        return GLOBAL_FLAGS
    return (*command.flags, *command.shared_flags, *group_of(command).shared_flags, *(
        GLOBAL_FLAGS if " " in command.name else ()
    ))  # fmt: skip


def find_subcommand(group: Command, word: str) -> Command | None:
    """Return the subcommand that `word` names or uniquely abbreviates, if any."""
    commands = subcommands_of(group)
    exact = [candidate for candidate in commands if candidate.last_word == word]
    near = exact or [
        candidate
        for candidate in commands
        if candidate.last_word.startswith(word) and is_upstream(candidate)
    ]
    return near[0] if len(near) == 1 else None


def find(words: Sequence[str]) -> tuple[Command, list[str]]:
    """Return the command that a command line names, and the remaining words."""
    command, rest = ROOT, list(words)
    while not command.handler:
        names = strip_flags(rest, flags_of(command))
        subcommand = find_subcommand(command, names[0]) if names else None
        if subcommand is None:
            break
        rest.remove(names[0])
        command = subcommand
    return command, rest


def is_upstream(command: Command) -> bool:
    """Return whether etcd's etcdctl has this command too.

    Only these commands can be abbreviated, so our extensions never make an abbreviation ambiguous.
    """
    return command not in (*BROWSING, *EDITING)
