"""`etcdpy play`: three real members on loopback, with a page that shows Raft and injects faults.

`command` starts a `testing.EtcdCluster`, whose members run in threads of this process, and a
`server.PlayServer` on the main thread's event loop. `playground.Playground` connects the two: it
applies faults, polls the members for `views`, and describes their changes in a `timeline`.

The page must show only what the members report. Nothing here may read a member's Raft state from
another thread, or make the event loop wait for a member, because that member may be paused.
"""
