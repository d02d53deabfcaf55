"""`etcdpy recover`: makes one survivor the only voter of a cluster that has lost its quorum.

`command` only talks to the operator and to the running member, which decides in
`server.healing.recovery`. That member's process then stops it, calls `rewriting` and starts it
again.
"""
