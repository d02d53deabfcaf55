"""Deterministic simulation of clusters in one thread, with virtual time, network and disks.

`plan` draws a profile and a list of actions from a seed. `world` executes them on members that use
the real Raft core, pump, store and tree (`member`), a simulated `network` and simulated disks.
`invariants` checks every step, and `history`, `linearizability` and `watching` check what clients
saw. `python -m tests.simulation` runs many seeds. For a failing seed it prints the command that
reproduces it, and shrinks the plan (`shrink`).

Nothing here may read a clock, use unseeded randomness or depend on the order of a set: the same
seed must give the same trace in every process.

The network loses, duplicates, reorders and delays messages, and has one-way partitions and slow
links. Disks lose any subset of unsynced writes, tear WAL records, fill up, and sync slowly or not
at all.

After each step the simulator checks the safety properties of the Raft paper, and that nothing is
acknowledged before it is on disk. At the end it checks that the healed cluster makes progress, that
client histories are linearizable and that no acknowledged write is lost. Each v2 watcher must have
received every event once and in order, or error 401.

Each seed also has short runs of `lost_disks` and `rollbacks`. Admission is left to `whole`: here a
joiner waits until it has been added, and a member that has lost its disk never returns.
"""
