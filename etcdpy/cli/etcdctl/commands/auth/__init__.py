"""Authentication and RBAC commands: `auth`, `user` and `role`."""
