"""Leases, locks, semaphores and elections.

`leases`, `locks` and `elections` hold the public classes, in a blocking and an asyncio version.
Both versions delegate to the same coroutines (see `client.runtime`):

    lease_state  whether a lease is lost, which depends only on the clock and the last renewal
    renewals     renews a batch of leases on one stream
    callbacks    runs the `on_lost` callbacks
    held_keys    notices the deletion of a holder's key
    keeper       a client's leases: schedules renewals and cleans up on close
    queueing     one attempt's wait for its turn
    contender    acquires and releases a lock, a slot of a semaphore or a leadership
    observer     follows the leader of an election

Nothing may report a lease as alive or a lock as held after the server could have expired it.
"""
