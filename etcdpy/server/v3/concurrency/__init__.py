"""The Lock and Election services, which are built on the KV, Lease and Watch services."""
