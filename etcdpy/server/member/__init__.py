"""Assembles, starts and stops one member.

`member` consists of `replica`, `cluster` and `servers`. The replica connects Raft and the peer
transport to `state`, which holds the state machines. `member_startup` has the steps that a process
and an embedded member share, and `repair` those of `--auto-repair`.
"""
