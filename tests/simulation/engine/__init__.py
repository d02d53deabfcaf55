"""The real storage engine on a simulated member's disk, with virtual time instead of threads.

tasks       runs the coroutines and the thread work of `etcdpy.server.engine` as scheduler events
limits      replaces the engine's sizes, clock and threads for the duration of a run
reads       reads that miss the page cache, fail, or return a flipped byte
member      one member's `EngineRunner`, and the counts of what it did
inspection  lets the checks read a store without disturbing it
faults      the actions that damage reads and snapshots

A damaged snapshot makes a restart use the older one, and damaged indexes and records must be
repaired. A member must never serve damaged data. Its saved snapshots must load, their files must
stay, and all other files must be removed. Members must have equal HashKV results. The report counts
each kind of engine event, and a test requires all of them to occur.
"""
