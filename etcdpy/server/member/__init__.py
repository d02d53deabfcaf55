"""Assembles, starts and stops one member.

`member` consists of `replica`, `cluster` and `servers`. `member_startup` has the steps that a
process and an embedded member share, and `repair` those of `--auto-repair`.
"""
