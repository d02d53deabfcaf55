"""Assembles and runs each kind of process: a member, the proxies and the restore command.

`member_process` runs one `member`, which consists of `replica`, `cluster` and `servers`. The other
processes are `v2_proxy`, `grpc_proxy`, `gateway` and `restore_command`. `subcommands` handles the
command lines of `gateway` and `grpc-proxy`, which have their own flags.
"""
