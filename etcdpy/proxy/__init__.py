"""Proxies: they stand between clients and the members of a cluster, and hold no data of their own.

`v2` speaks that API, `grpc` the v3 API, and `gateway` passes TCP connections on.  `domain` is how
the last two find members by DNS.
"""
