"""Key-value commands: `get`, `put`, `del`, `txn`, `compaction`, `watch` and `make-mirror`."""
