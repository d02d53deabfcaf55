"""A write survives the leader's failure and is applied exactly once, on real processes.

- `members`: starts the clusters, and finds, moves and stops their leader.
- `client`: one client of both APIs, which never repeats a request.
- `load`: clients that write without a pause, and check what was applied.
"""
