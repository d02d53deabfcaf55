"""Snapshot files: their `file_format`, its `writer` and `reader`, and their `directory`."""
