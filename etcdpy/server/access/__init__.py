"""Who a caller is, and what it may do, in both APIs.

`policy` has the one table of rules. Start there. `checks.Access` applies a rule to a caller, with
the users of `v2.authorizer` and `v3_users`. `viewer` has a caller's standing in both APIs.

The checks read this member's own state. A request that must be judged by the current accounts waits
for the quorum first. Only `root`, which keeps root's password, proposes commands.
"""
