"""Repair of snapshots from which a release up to dc9be8a dropped a row of 256 KiB or more.

`snapshot.repair_snapshot` is the entry point.  Later releases never write such a file, so nothing
else depends on this package.  It never guesses: a change that is not determined stays lost.
"""
