"""The Lease service, and the leader's tracking of lease expiry."""
