"""Operational endpoints shared by both APIs: health, version, metrics and debug variables.

`report` builds the activity report for `etcdctl top` and the web console.

Each member keeps one list of its own problems (`problem_rules`, `machine_rules`). Its log, its
systemd status and `etcdpy_problem` read that list. The report merges the members' lists by name,
and adds what only all members together show, such as a lost quorum.
"""
