"""Stateless proxies between clients and the members of a cluster.

`v2` proxies the v2 API, `grpc` proxies the v3 API, and `tcp_gateway` forwards TCP connections. The
last two use `domain` to discover members through DNS.
"""
