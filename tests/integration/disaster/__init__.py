"""A cluster ships to S3 under faults, loses all its disks, and is restored.

`clients` write and fill in a `history.History`, `campaign` injects the faults, and `restores`
compares what `etcdpy restore` returns with that history.
"""
