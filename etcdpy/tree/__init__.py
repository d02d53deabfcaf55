"""The v2 key-value store, a pure and deterministic replicated state machine.

The main object is `tree.Tree`. It holds a hierarchy of files and directories with etcd's v2
semantics, a store index that counts changes, the last 1000 events and the watchers. To apply a
command:

    event = apply(tree, command)           # raises EtcdError if the command is rejected
    for watcher in tree.hub.take_ready():  # the watchers that have new events
        ...                                # watcher.owner sends watcher.take() to its client

Read with `Tree.get`, and watch with `Tree.watch` and `Tree.unwatch`. `snapshot_content` saves the
tree and `snapshot_restore` loads it. `stored_membership` stores the cluster membership under `/0`,
next to the clients' keys under `/1`.

Nothing here reads a clock, does I/O or calls back into its caller. The time is passed in as
`now_ns`, and results are returned as values. Two trees that applied the same commands have equal
digests. Nothing here recurses, because a path may have 10,000 levels.
"""
