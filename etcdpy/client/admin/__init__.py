"""Cluster administration: `client.members`, `client.auth` and `client.maintenance`.

Each `*_calls` module builds the requests and decodes the responses. The module of the same name
without the suffix holds the public classes, in a blocking and an asyncio version.
"""
