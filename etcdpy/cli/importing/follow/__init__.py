"""Imports a running cluster through its client API, and never writes to it.

`migration.migrate` runs these steps in one thread, without an event loop:

1. `download` saves a snapshot of the source, from which the store is built.
2. `Follower` watches all keys from the next revision on, and `Mirror` adds the events to the store
   with their original revisions. Both also repeat the source's compactions.
3. `comparison` compares all keys and the history's hash while clients still write. Keys that change
   afterwards are compared again, so little is left to do at the switch.
4. After the `Trigger`, `switch` checks that no client writes, and reads what watches do not report:
   leases, users and the v2 store.

Until the last step has succeeded, a member rejects the new directory.
"""
