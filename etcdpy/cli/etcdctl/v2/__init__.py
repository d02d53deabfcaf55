"""etcdctl for the v2 API, which `ETCDCTL_API=2` selects.

    etcdctl        parses the command line and runs the command
    command_table  the names, flags, help texts and handlers of the commands
    cluster_commands  passes `cluster`, `snapshot` and the like to the v3 commands
    flags          flag parsing, with the syntax of Go's `flag` package
    invocation     the handler's context: arguments, flags and client
    client         the v2 client, with the timeouts and messages of etcd's etcdctl
    batches        reads and writes many keys, several at a time
    tree_changes   reads a tree, compares it with a document, and writes the changes
    newer_nodes    names or removes the nodes that the source of a restore lacks
    ancestors      finds the directories above many nodes, visiting each once
    keys, watch, members, users, importing, restoring, trees, help   the handlers

Like the v3 commands, these import as little as possible. The v2 and v3 commands share flag types
and prompts.

Source: spec/v2/etcdctl2.md.
"""
