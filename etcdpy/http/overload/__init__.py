"""Backpressure: the limits that keep one client from taking a member's memory or time.

- Memory: `large_requests` and `response_memory`, each with a `memory_pool`.
- Time: `read_budget` for parsing requests, and `read_slots` for large reads.
- Slow clients: `flow_control` pauses a response, and `stalls` and `send_timeout` end it.
- Reports: `limit_tracking` and `slow_log`.

A burst of requests meets backpressure instead of errors. The totals for memory shrink in proportion
when the member has less than 2 GiB.

When the read budget is used up, a waiting HTTP/2 connection keeps reading, up to a shared limit,
and records when its input arrived. The member cheaply rejects the calls that have waited too long
(`grpc.requester`). Otherwise requests would stay in the kernel's buffers, where their age is
unknown, and under lasting overload the member would serve only calls that have already timed out.

Clients cannot cause an election, because the peer port has its own budget. Raft's streams, ticks,
disk completions and apply are not subject to any.
"""
