"""Lease-based commands: `lease`, `lock` and `elect`."""
