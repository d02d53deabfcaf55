"""Connects the Raft log to the state machines: proposing, applying, reading and snapshots.

`base.machine` defines the state machine interface, and the member supplies the implementations.
This package does not know what they store.

    proposer            encodes a command as an entry, proposes it and tracks its result
    entries             the entry envelope, and validation of entries that peers propose
    apply               applies committed entries in order and resolves the waiting proposals
    linearizer          makes reads wait until all acknowledged writes are applied
    level               the cluster's feature level, which determines the allowed commands
    level_upgrade       raises the feature level; `data_format` updates the data directory
    snapshot_taking     writes the rows of all state machines to a snapshot file
    snapshot_receiving  installs the leader's snapshot; `snapshot_restore` rebuilds the states

A write passes through `Proposer.propose`, consensus and `EntryApplier.apply`. The state machine's
`apply` returns a result or UNFINISHED. The result goes to `Outcome.set_result`, and watchers are
notified last.
"""
