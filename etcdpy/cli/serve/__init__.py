"""The processes that serve: a member, the gRPC proxy, the v2 proxy and the TCP gateway."""
