"""Deterministic simulation of clusters in one thread, with virtual time, network and disks.

`plan` draws a profile and a list of actions from a seed. `world` executes them on members that use
the real Raft core, pump, store and tree (`member`), a simulated `network` and simulated disks.
`invariants` checks every step, and `history`, `linearizability` and `watching` check what clients
saw. `python -m tests.simulation` runs many seeds. For a failing seed it prints the command that
reproduces it, and shrinks the plan (`shrink`).

Nothing here may read a clock, use unseeded randomness or depend on the order of a set: the same
seed must give the same trace in every process.
"""
