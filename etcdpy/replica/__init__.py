"""One log, many state machines: committed entries to the machine that each is for, and back.

`machine.Machine` is what a state machine has to be; the member lists those that it has, and nothing
here knows what one of them holds.

    proposer     a command, its bytes and who waits for its result: into the log
    entries      the envelope of an entry, and what is asked of one that a peer wants in the log
    apply        committed entries to their machines, in order, and results to who waits
    level        which release's commands are in force; raised by an entry of its own
    raising      the leader's part of that; `data_format` is the data directory's
    snapshotter  all machines' rows to the disk; `received` and `snapshot_restore` lead back

The order of a write: `Proposer.propose`; consensus; `Applications.apply`, in which the machine's
`apply` gives a result or says that it is unfinished; `Outcome.set_result`; `tell_watchers`.
"""
