"""The v3 clients of a simulated cluster, and the checks of their guarantees.

`truth` applies the log to a naive model, which members and responses are compared with. `backend`
runs the real watch and lease services on virtual time. `clients` read and write, `watching` has the
watch clients, `leasing` the lease clients, and `administering` the changes of users and roles.
"""
