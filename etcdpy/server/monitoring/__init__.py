"""Operational endpoints shared by both APIs: health, version, metrics and debug variables.

`report` builds the activity report for `etcdctl top` and the web console.
"""
