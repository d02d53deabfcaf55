"""run: the processes of a member and of proxies, from their settings to their end.

`member_process` runs one `member`, which is built of `replica`, `cluster` and `serving`.  The other
processes are `v2_proxy`, `grpc_proxy`, `gateway` and `restoring`; `subcommands` reads the flags of
those that do not take a member's.
"""
