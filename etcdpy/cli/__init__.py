"""The commands: `etcdpy` (also installed as `etcd`), `etcdctl` and `etcdutl`.

`main` chooses the subcommand of `etcdpy`. `serve` runs a member or a proxy, and each other package
is named after its command. `common` has the command-line handling that they share.
"""
