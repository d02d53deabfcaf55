"""The commands for monitoring a cluster. etcd's etcdctl does not have them."""

from typing import Final

from etcdpy.base.durations import NS_PER_S
from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.flags import Flag

MONITORING: Final = (
    Command("top", "[options]", "Show the members and the busiest clients and key prefixes, live",
            "top.command.top", (
        Flag("count", 0, "print this many reports instead of the live screen; 0 means no end"),
        Flag("interval", NS_PER_S, "time between reports", is_duration=True),
        Flag("limit", 20, "most clients and prefixes to list; the live screen fills the window"),
        Flag("sort", "requests", "sort by requests, writes, bytes, time, watchers or limited"),
        Flag("v2-user", "", "username[:password] for the v2 API, if it differs from --user"),
    )),
)  # fmt: skip
