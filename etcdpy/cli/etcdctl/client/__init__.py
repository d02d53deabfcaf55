"""The v3 client of etcdctl: connections, paginated reads and diagnostics for failed requests."""
