"""The commands that work on stored data without a running member.

`restore` reads continuous backups, `importing` reads etcd's data, and `verify` looks for damage.
They share the command line (`command`), their output (`progress`) and `replay`. All I/O blocks.
"""
