"""One test per rule of the v2 tree, and random operations against a naive model.

The digests must be equal after snapshots and replays.
"""
