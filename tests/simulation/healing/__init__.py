"""Runs in which the cluster repairs itself, with `--auto-repair` or `--join`.

A `process` starts through the real `server.member.repair.load`, and sends its `Joiner`'s requests
over the simulated network. A member's `healer` runs the real `Planner` and `join_rules`. `checks`
compares each decision with what has really happened to the machines, and `ending` requires the
healed cluster to regain its size and then to stay as it is.

Members reach each other by ID wherever they are, but join requests and confirmations go to an
address. Partitions separate machines, whichever member IDs these have.
"""
