"""ctl: the `etcdctl` command for the v3 API, also as `python -m etcdpy.ctl`.

A command runs for a few milliseconds, so it loads nothing that it does not need: no asyncio, no
protobuf, no argparse.

    command_line  finds what was typed in the table, and runs it
    commands      the table: every command, its flags, and the function that runs it
    flags         what was typed, by Go's rules
    invocation    what a command gets: arguments, flags, output, connection
    keys, txn, watch, lease, …   the families of commands
    formats       `--write-out`; `readable` has the JSON that etcd does not have
    pages, rows   many keys, and what is shown of them, some at a time
    connection    calls to the servers; `timeouts` applies `--command-timeout` to long ones
    v2            the same for the v2 API
    utl           `etcdutl`; `offline` has what is done with data directories

A new command is a row in `commands` and a function in its family's file.
Source: spec/v3/etcdctl3.md.
"""
