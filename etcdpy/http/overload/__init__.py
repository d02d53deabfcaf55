"""Backpressure: the limits that keep one client from taking a member's memory or time.

- Memory: `large_requests` and `response_memory`, each with a `memory_pool`.
- Time: `read_budget` for parsing requests, and `read_slots` for large reads.
- Slow clients: `flow_control` pauses a response, and `stalls` and `send_timeout` end it.
- Reports: `limit_tracking` and `slow_log`.
"""
