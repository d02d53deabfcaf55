"""One log, many state machines: committed entries to the machine that each is for, and back.

`base.machine` says what a state machine has to be; the member lists those that it has, and nothing
here knows what one of them holds.

    proposer            a command, its bytes and who waits for its result: into the log
    entries             the envelope of an entry, and what is asked of one that a peer proposes
    apply               committed entries to their machines, in order, and results to who waits
    linearizer          reads that wait until all is applied that was acknowledged before
    level               which release's commands are in force; raised by an entry of its own
    level_raising       the leader's part of that; `data_format` is the data directory's
    snapshot_taking     all machines' rows to the disk; each machine says what they hold
    snapshot_receiving  the leader's rows in place of the log; `snapshot_restore` makes states

The order of a write: `Proposer.propose`; consensus; `EntryApplier.apply`, in which the machine's
`apply` gives a result or says that it is unfinished; `Outcome.set_result`; `notify_watchers`.
"""
