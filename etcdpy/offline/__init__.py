"""The commands that work on stored data without a running member.

`restore` reads continuous backups, `importing` reads etcd's data, `verify` looks for damage, and
`salvage` saves what damage has left. `recover` asks a running member to stop and rewrite its store.
They share the command line (`command`), their output (`progress`) and `replay`. All I/O blocks.
"""
