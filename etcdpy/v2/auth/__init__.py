"""Users, roles and who may do what: the v2 auth API.

`rules` is pure: users, roles, rights, and how changes are merged into them.  `documents` is their
JSON, `store` their place in the replicated tree, where `changes` writes them.
`handlers` answer below `/v2/auth`; `access` is the check that stands in front of all others.
"""
