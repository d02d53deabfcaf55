"""Self-healing: members that replace themselves, and clusters that form and keep their size.

A process without a usable store is a *joiner* (`server.start`). It sends a join request to the
peers that it knows (`join_client`), and serves only probes meanwhile (`waiting_server`). A running
member responds in `healer`, which on the leader also promotes learners and evicts silent voters.
The leader fetches the requests that cannot reach it (`absent_members`).

All decisions are pure: `join_rules` for the member that a joiner asks, and `planner` for the
leader's own changes. `join_protocol` defines what they exchange.

Nothing here may discard or hide an acknowledged write. Without proof that a change is safe, a
member waits and says why.
"""
