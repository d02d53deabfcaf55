"""Parses and formats text as Go does, so that flags, messages and responses match etcd's."""
