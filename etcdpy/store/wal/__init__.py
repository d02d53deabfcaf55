"""The write-ahead log (WAL), which holds Raft's entries and hard state.

`writer` appends `record`s to `segments`, and `durable_end` notes how far they are synced. `replay`
reads them at a start. `view` keeps the newest entries in memory, and `spans` finds older ones.
"""
