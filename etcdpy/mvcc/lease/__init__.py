"""The replicated state of leases, and the commands that change it."""
