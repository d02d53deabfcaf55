"""Clients that administer users, roles and rights, and one that has only some of the rights.

So rights change while others write, while members are away, and between a request and its entry.
Source: "Auth" in spec/v3/lessons.md.
"""

from typing import TYPE_CHECKING

from etcdpy.base.levels import V3_USERS
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.auth.users import ROOT
from tests.simulation.v3.keyspace import ALL_BUT_LOCK, KEYS, PAIR

if TYPE_CHECKING:
    from tests.simulation.member import SimulatedMember

BOB = b"bob"
ROLES = (b"some", b"others")
RIGHTS = ((KEYS + b"0", KEYS + b"2"), (KEYS + b"1", b""), (PAIR[0], b"p0"), ALL_BUT_LOCK)
GRANTS = 3  # to read, to write, or both

#: What is asked for first: users who may do something, and that it counts.
BEGINNING = (
    UserRequest(Action.ADD_USER, ROOT),
    UserRequest(Action.GRANT_ROLE, ROOT, ROOT),
    UserRequest(Action.ADD_USER, BOB),
    UserRequest(Action.ADD_ROLE, role=ROLES[0]),
    UserRequest(Action.GRANT_ROLE, BOB, ROLES[0]),
    UserRequest(Action.ENABLE),
)
#: What is asked for then, the usual more often.
ACTIONS = (
    *(Action.GRANT, Action.GRANT, Action.GRANT, Action.GRANT, Action.REVOKE, Action.REVOKE),
    *(Action.ADD_ROLE, Action.ADD_ROLE, Action.DELETE_ROLE, Action.GRANT_ROLE, Action.GRANT_ROLE),
    *(Action.REVOKE_ROLE, Action.ADD_USER, Action.DELETE_USER, Action.SET_PASSWORD),
    *(Action.ENABLE, Action.ENABLE, Action.DISABLE),
)


def changes_of_users(member: "SimulatedMember", b: int, c: int) -> tuple[UserRequest, ...]:
    """Return what an administrator asks a member for."""
    if not member.level.has(V3_USERS):
        return ()
    if not member.keys.store.users.by_name:
        return BEGINNING
    request = UserRequest(ACTIONS[b % len(ACTIONS)], BOB, ROLES[c % len(ROLES)])
    request.secret = b"%d" % c
    request.key, request.range_end = RIGHTS[c // 2 % len(RIGHTS)]
    request.has_grant, request.grant = True, c // 8 % GRANTS
    return (request,)


def asker_of(member: "SimulatedMember", number: int) -> tuple[bytes, int]:
    """Return who asks, as the services write it into a command, and what a signed token names."""
    users = member.keys.store.users
    if not users.is_enabled:
        return b"", 0
    if number % 4:
        return ROOT, 0
    return BOB, users.revision if number % 8 else 0
