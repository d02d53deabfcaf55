"""Raft snapshots: the state of all state machines at one log index.

`taking` writes one, `receiving` installs the leader's, and `restoring` rebuilds the states from it.
The files of `etcdctl snapshot save` have another format; see `server.v3.maintenance`.
"""
