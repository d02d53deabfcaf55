"""Runs whole members deterministically: the production code, from the command line to a repair.

Only time, randomness, threads, sockets and files are replaced (`system`). A `scenario` injects
`faults` into the machines of a `world`, the `ledger` checks that no acknowledged write is
destroyed, and the `operator` applies the remedies that the members name. Run it with
`python -m tests.simulation.whole`.

Two timers of the planner, the log's segments and sometimes the v2 history are shorter. Threads are
greenlets that run one at a time, so a seed gives the same trace every time. The checker shares no
code with the product.

A seed is of one of three kinds, and is followed by a short run of `failovers`:

- `scenarios` tests repairs in a new cluster.
- `past` first gives the cluster a past of an operator's `procedures`.
- `stalls`, for a seed that is divisible by three, tests locks, leases and retries.

Every fourth seed is also followed by a run of `lone_stores`.

Half of the seeds also have `v2_clients`, and half of those have wrong `clocks`. A fifth of the
seeds that test repairs run with `passwords`. Each of these modules begins with its rules and their
exceptions, as do `ledger`, `advice` and `lasting`. In all seeds, no member may log an exception.
"""
