"""The replicated state of users and roles, the commands that change it, and RBAC checks."""
