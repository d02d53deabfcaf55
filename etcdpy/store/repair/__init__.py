"""What a start makes of the files that it finds, after a crash or with damage.

`recovery` chooses the snapshot and the log after it. `log_repair` plans the `patches` that lose no
data. `intact_log`, `kept_log` and `readable_log` find what a damaged log still holds, and
`set_aside` moves a store that cannot be repaired out of the way.
"""
