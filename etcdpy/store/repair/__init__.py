"""Recovers a store at startup, and repairs what a crash or damage has done to its files.

`recovery` chooses the snapshot and the log after it. `log_repair` plans the `patches` that lose no
data. `intact_log`, `kept_log` and `readable_log` find what a damaged log still holds, and
`set_aside` moves a store that cannot be repaired out of the way.
"""
