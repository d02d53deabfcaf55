"""Repairs snapshots from which releases up to commit dc9be8a dropped a row of 256 KiB or more.

`snapshot.repair_snapshot` is the entry point. Later releases never write such a file, so nothing
else depends on this package. It never guesses: a change that cannot be determined stays lost.
"""
