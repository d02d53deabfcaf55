"""The Lease service, and the leader's tracking of lease expiry.

Only the leader tracks the remaining time of a lease (`lessor`), by a `clock` that stops while
renewals cannot be served. A follower forwards renewals to it outside the log (`leader_queries`).

A renewal waits neither for a disk nor for apply, unless `unapplied` finds an entry for its lease.
The leader only has a quorum confirm its leadership, with the probes in docs/internals/raft.md.
Renewals still wait if most disks hang during an election or, where syncs take over 0.1 s, in the
three seconds before it.
"""
