"""The v2 auth API: users, roles and permissions.

`rules` is the pure data model, including how updates are merged. `documents` converts it to and
from JSON. `store` reads it from the replicated tree, and `changes` writes it. `handlers` serves
`/v2/auth`, and `access` authenticates and authorizes requests for all routes.
"""
