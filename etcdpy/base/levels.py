"""The levels that a cluster can be at, and what each brings; `replica.level` raises them.

Every change that adds a command, a field, a peer message or a row, or gives an old command another
result, brings a new one.  Their numbers stand in logs, snapshots, data directories and greetings.
"""

from typing import Final

#: The API of v2: the level of a release that knows of none.
V2: Final = 1
#: The API of v3, snapshots of several state machines, and notes between members.
V3: Final = 2
#: Users, roles and rights of the v3 API.
V3_USERS: Final = 3
#: Alarms and the quota of the v3 API.
V3_ALARMS: Final = 4

LATEST: Final = V3_ALARMS
LEVELS: Final = range(V2, LATEST + 1)
