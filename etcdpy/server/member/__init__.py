"""Assembles, starts and stops one member.

`member` builds a `server.replica`, and on it `cluster`, the client APIs and `servers`.
`life_cycle` runs the member of a process or of an embedded server, with the steps in
`member_startup` and, for `--auto-repair`, in `repair`.

A feature takes the `Replica` and uses the components that it holds. The order in which features are
attached has no effect:

- Service messages go between the components of two members, outside the log. A component registers
  its prefix with `transport.services.register`, and `cluster.peers.services` lists them all.
- A hook with one owner is an attribute that the owner sets. A hook with several listeners is a
  list, such as `Replica.on_lease_expired`. No handler wraps another.
"""
