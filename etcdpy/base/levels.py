"""The cluster's feature levels and what each enables. `cluster.apply.level` upgrades them.

A change needs a new feature level if it adds a command, field, peer message or snapshot row, or if
it alters the result of an existing command. The level numbers appear in logs, snapshots, data
directories and peer handshakes.
"""

from typing import Final

#: The v2 API. Releases that predate feature levels are at this level.
LEVEL_V2: Final = 1
#: The v3 API, snapshots of several state machines, and service (non-Raft) messages between members.
LEVEL_V3: Final = 2
#: Users, roles and permissions of the v3 API.
V3_USERS: Final = 3
#: Alarms and the quota of the v3 API.
V3_ALARMS: Final = 4
#: Snapshots that name v3's version files instead of containing the versions. A revoke removes
#: every copy of a duplicated permission.
V3_ENGINE: Final = 5
#: Protection against lost, old and full disks: member IDs are bound to stores, and each leader's
#: first entry is unique. A member whose disk is full notifies its peers.
DISK_SAFETY: Final = 6
#: Automatic membership changes and the cluster's size. Members fetch values and snapshots from
#: each other, and compare checksums of their changes.
SELF_HEALING: Final = 7
#: Members with a join token require proof of a peer before they send it data.
PEER_PROOFS: Final = 8
#: An outage does not count against a renewed v2 key, and snapshots record where old v2 events were.
V2_GUARANTEES: Final = 9

LATEST: Final = V2_GUARANTEES
LEVELS: Final = range(LEVEL_V2, LATEST + 1)
