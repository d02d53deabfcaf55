"""Real processes and faults: kill -9, signals, damaged files, a full disk.

One to five members run under load, also with pauses, network partitions and membership changes.
Afterwards the tests check linearizability, equal digests, that no v2 or v3 watch has a gap, and
that no lease has expired early.

Each folder has the tests of one subject, and the modules beside the folders serve several of them.
"""
