"""The commands for monitoring and resizing a cluster. etcd's etcdctl does not have them."""

from typing import Final

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.etcdctl.parsing.command import Command

_V2_USER: Final = Flag(
    "v2-user", "", "username[:password] for the v2 API, if it differs from --user"
)

MONITORING: Final = (
    Command("cluster", "<subcommand>", "Explain the state of an etcdpy cluster, or resize it"),
    Command("cluster resize", "<size> [member...]",
            "Change the number of voters, and remove the named members", "healing.resize.resize"),
    Command("cluster status", "", "Show what each member is doing or waiting for, and what to do",
            "healing.status.status", (
        Flag("accept", (), "names of the warnings that --check ignores, such as learner"),
        Flag("check", False, "list problems; exit with 0 (OK), 1 (warning), 2 (critical) or 3"),
        _V2_USER,
    ), is_read_only=True),
    Command("top", "[options]", "Show the members and the busiest clients and key prefixes, live",
            "top.command.top", (
        Flag("count", 0, "print this many reports instead of the live screen; 0 means no end"),
        Flag("interval", NS_PER_S, "time between reports", is_duration=True),
        Flag("limit", 20, "most clients and prefixes to list; the live screen fills the window"),
        Flag("since", "", "show the load and the large deletions since this age (30m) or time"),
        Flag("sort", "requests", "sort by requests, writes, bytes, time, watchers or limited"),
        Flag("until", "", "end the period of --since at this age or time instead of now"),
        _V2_USER,
    ), is_read_only=True),
)  # fmt: skip
