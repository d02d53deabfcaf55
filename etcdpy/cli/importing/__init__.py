"""`etcdpy import`: creates a new member's data directory from etcd's data.

`source` opens and checks a data directory or snapshot file. `copying` builds the store from its
database and from the log after it, and `comparison` reads the result back from disk. Only then does
the new directory become startable. `follow` imports from a running cluster instead.

Nothing here may change the source, or skip data that it cannot interpret.
"""
