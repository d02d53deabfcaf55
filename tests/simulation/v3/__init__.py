"""The v3 clients of a simulated cluster, and the checks of their guarantees.

`truth` applies the log to a naive model, which members and responses are compared with. `backend`
runs the real watch and lease services on virtual time. `clients` read and write, `watching` has the
watch clients, `leasing` the lease clients, and `administering` the changes of users and roles.

Revisions must follow real time, and transactions must be atomic. Watches must receive each change
once and in order unless they are cancelled for compaction. A lease must not expire before the TTL
that its client was given, and a lock must have at most one holder.
"""
