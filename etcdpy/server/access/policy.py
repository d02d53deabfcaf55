"""Who may do what, in both APIs.

The v2 and v3 APIs have separate users, and each has its own switch for authentication. The two
switches give the cluster one of four modes. While only one API has authentication, the other serves
only the first one's root users.

No other module combines the two switches. It looks up its row of the table below instead.
"""

from dataclasses import dataclass
from typing import Final

from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.access.v2.store import AuthStore
from etcdpy.tree.tree import Tree

#: Whether v2 has authentication, and whether v3 has.
Mode = tuple[bool, bool]
OPEN: Final = (False, False)
V2_ONLY: Final = (True, False)
V3_ONLY: Final = (False, True)
BOTH: Final = (True, True)


@dataclass(frozen=True, slots=True, eq=False)
class Rule:
    """Who may make a request. This is not an enum, because every request would pay for a lookup."""

    text: str


ANYONE: Final = Rule("any client")
ANY_USER: Final = Rule("a user of either API")
ANY_ROOT: Final = Rule("a root user of either API")
V2_ROLES: Final = Rule("a user of v2, or its guest, as far as the roles allow")
V2_ROOT: Final = Rule("a root user of v2")
V3_ROLES: Final = Rule("a user of v3, as far as the roles allow")
V3_ROOT: Final = Rule("a root user of v3")

#: The rule for one kind of request in each mode.
Rules = dict[Mode, Rule]


def _row(if_open: Rule, if_v2_only: Rule, if_v3_only: Rule, if_both: Rule) -> Rules:
    return {OPEN: if_open, V2_ONLY: if_v2_only, V3_ONLY: if_v3_only, BOTH: if_both}


# fmt: off
#                                  open    v2 only   v3 only   both
#: v2's keys: reads, writes, new and open watches, and their rows in the activity report.
V2_KEYS: Final =              _row(ANYONE, V2_ROLES, V3_ROOT,  V2_ROLES)
#: v2's users and roles, its switch, and its changes of the membership.
V2_ADMINISTRATION: Final =    _row(ANYONE, V2_ROOT,  V3_ROOT,  V2_ROOT)
#: v3's keys, new and open watches, leases, administration, snapshots, and rows in the report.
V3_CALLS: Final =             _row(ANYONE, V2_ROOT,  V3_ROLES, V3_ROLES)
#: The log level. These roots' passwords also admit a member that has lost its data.
OUTSIDE_APIS: Final =         _row(ANYONE, V2_ROOT,  V3_ROOT,  ANY_ROOT)
#: The activity report, which `etcdctl top`, `cluster status` and the console show.
REPORT: Final =               _row(ANYONE, ANYONE,   ANY_USER, ANY_USER)
#: The v2 part of a snapshot, for a caller who may take one.
V2_SNAPSHOT: Final =          _row(ANYONE, V2_ROOT,  ANYONE,   V2_ROOT)
#: The same if both APIs have one root, because etcd's own clients can log in only to v3.
V2_SNAPSHOT_ONE_ROOT: Final = _row(ANYONE, V2_ROOT,  ANYONE,   ANY_ROOT)
# fmt: on


class Policy:
    """Reads the mode from the state that this member has applied. It caches nothing."""

    def __init__(self, tree: Tree, kv_machine: KVStateMachine) -> None:
        self.v2_store = AuthStore(tree)
        self._kv_machine = kv_machine
        #: Grows with each change of either API's switch, users or roles that this member applies.
        self.changes_count = 0

    def mode(self) -> Mode:
        """Return the cluster's mode."""
        return self.v2_store.peek_enabled(), self._kv_machine.store.users.is_enabled

    def counted_mode(self) -> Mode:
        """Like `mode`, but count a read in `/v2/stats/store`, as etcd does once per v2 request."""
        return self.v2_store.is_enabled(), self._kv_machine.store.users.is_enabled
