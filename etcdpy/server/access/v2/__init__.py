"""The users, roles and permissions of the v2 API.

`rules` is the pure data model, including how updates are merged. `documents` converts it to and
from JSON. `store` reads it from the replicated tree, and `authorizer` checks callers against it.
"""
