"""Cluster management for a running member.

`members` keeps the peer transport in sync with the member list in the v2 tree. `reconfiguration`
handles membership requests, and `conf_changes` encodes and applies them. `identity` derives member
and cluster IDs, and `versions` maintains the cluster version. `first_election`, `early_election`
and `handover` shorten the time without a leader. `timeout_causes` explains request timeouts, and
`clocks` provides the wall clock and monitors clock drift. `stuck_apply` moves leadership away
from a member that cannot apply entries. `admission` decides when an empty store may take part.
`full_disks` tracks whether a quorum has disk space, and `journal` records what a member does by
itself.
"""
