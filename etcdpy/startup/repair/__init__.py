"""Repairs snapshots in which early etcdpy builds omitted a row (record) of 256 KiB or more.

The bug affects builds up to commit dc9be8a. Later builds never write such a file, so nothing else
depends on this package. `snapshot.repair_snapshot` is the entry point. It never guesses: a change
that cannot be determined stays lost.
"""
