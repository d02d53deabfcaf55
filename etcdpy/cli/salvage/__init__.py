"""`etcdpy salvage`: writes a snapshot file of all that is readable in a damaged data directory.

A member's readers stop at the first damage. The readers here (`log`, `snapshots` and `records`)
continue after it, and return only what a checksum confirms. `v3_base` and `v3_replay` rebuild the
v3 store from them, `v2` the v2 store, and `auth` closes what lost entries might have left open.

Two rules hold everywhere. Nothing may change the source. Whatever is not proven to be complete goes
into the `account.Account`, which may overstate a loss but must never understate it.
"""
