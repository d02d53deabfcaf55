"""The flags of a member, a file for each subject; `ignored` has those of etcd without effect.

To add one, add a `Setting` to a class here, and a row each to `config.example.yml` and
docs/configuration.md.  A field's name carries its unit; the flag's name is etcd's, but for the
limits.  Those of `gateway` and `grpc-proxy` follow other rules, and are in `run`.
"""
