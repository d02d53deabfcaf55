"""The flags of a member, one module per topic. `ignored` lists etcd flags that have no effect.

To add a flag, add a `Setting` to a class here, and an entry to both `config.example.yml` and
docs/configuration.md. A field's name includes its unit. Flag names match etcd's, except for our own
limits. The flags of `gateway` and `grpc-proxy` have a different syntax and are defined in `run`.
"""
