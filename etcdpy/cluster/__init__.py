"""What turns a Raft log into a cluster.

`peers` is the transport between members, and `membership` their list. `apply` connects the log to
the state machines, and `snapshots` takes and installs snapshots of those.
"""
