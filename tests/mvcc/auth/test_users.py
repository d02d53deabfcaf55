"""Users, roles and rights against a naive twin: who may do what is asked key by key.

A failure names its seed: `run(seed)` is exactly it again.
"""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from etcdpy.base.errors import ContentError
from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.machine import EntryPosition, Progress
from etcdpy.mvcc.auth.requests import Action, UserRequest, read_user_request
from etcdpy.mvcc.auth.users import Login
from etcdpy.mvcc.command import LEASE_GRANT, LEASE_REVOKE, USERS, Command
from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.snapshot.restorer import Restorer
from etcdpy.pb import errors
from etcdpy.pb.base import Request
from etcdpy.pb.errors import ErrorKind, V3Error
from etcdpy.pb.wire import MalformedError
from tests.mvcc.chance import KEYS, Chance
from tests.mvcc.disk import MemoryDisk
from tests.mvcc.session import READERS
from tests.mvcc.test_state_machine import SOAK_FACTOR
from tests.mvcc.user_model import UserModel, needs_of

SEEDS = 40 * SOAK_FACTOR
STEPS = 80
ACTIONS = [action for action in Action if action != Action.LOG_IN]
NAMES = [b"root", b"bob", b"eve", b""]
ROLES = [b"root", b"r1", b"r2", b""]


class Rig:
    """The machine, and all that it was given."""

    def __init__(self) -> None:
        self.keys = KVStateMachine()
        self.log: list[bytes] = []
        self._disk = MemoryDisk(Random(1))
        self._restore_count = 0

    def apply(self, command: Command) -> Any:
        """Apply a command; return what it is refused with, or its result."""
        self.log.append(command.encode())
        return self.replay(self.log[-1], len(self.log))

    def replay(self, data: bytes, index: int) -> Any:
        command, result = self.keys.decode(data), Progress.UNFINISHED
        assert command.encode() == data
        try:
            while isinstance(result, Progress):
                result = self.keys.apply(command, EntryPosition(index, 1, 3))
        except V3Error as error:
            return error.kind
        return result

    def do(self, request: Request, asker: bytes = b"", kind: int = USERS) -> Any:
        return self.apply(Command(kind, request, user=asker))

    def restore(self) -> None:
        """Continue from a snapshot, in each format in turn."""
        self._restore_count += 1
        self._disk.restart(self.keys, V3_ENGINE - self._restore_count % 2)


def draw_request(random: Random, action: Action | None = None) -> UserRequest:
    action = action or random.choice([*ACTIONS, Action.GRANT, Action.GRANT_ROLE, Action.ADD_USER])
    request = UserRequest(action, random.choice(NAMES), random.choice(ROLES))
    request.has_grant, request.grant = random.random() < 0.9, random.randint(-1, 3)
    request.key = random.choice([*KEYS, b""])
    request.range_end = random.choice([b"", b"", b"\0", *KEYS])
    request.has_no_password = random.random() < 0.2
    return request


def beginning(random: Random) -> Iterator[UserRequest]:
    """Yield what makes users that have some rights."""
    for name in NAMES[:3]:
        yield UserRequest(Action.ADD_USER, name)
    yield UserRequest(Action.GRANT_ROLE, b"root", b"root")
    for role in ROLES[1:3]:
        yield UserRequest(Action.ADD_ROLE, role=role)
        yield UserRequest(Action.GRANT_ROLE, b"bob", role)
        for _ in range(3):
            request = draw_request(random, Action.GRANT)
            request.role = role
            yield request
    yield UserRequest(random.choice([Action.ENABLE, Action.ENABLE, Action.ADD_ROLE]))


def run(seed: int) -> None:
    chance, rig, twin = Chance(seed), Rig(), UserModel(KEYS)
    random = chance.random
    for request in beginning(random):
        found, expected = rig.do(request), twin.administer(request, b"")
        assert (found if isinstance(found, ErrorKind) else None) == expected, request.action
    for _ in range(STEPS):
        asker = random.choice([b"root", b"bob", b"bob", *NAMES])
        before = rig.keys.digest()
        if random.random() < 0.3:
            request = draw_request(random)
            found, expected = rig.do(request, asker), twin.administer(request, asker)
            assert (found if isinstance(found, ErrorKind) else None) == expected, request.action
        else:
            revision = random.choice([0, 0, twin.revision, twin.revision - 1])
            kind, asked = random.choice(
                (
                    (1, chance.put),
                    (2, chance.delete_range),
                    (3, chance.txn),
                    (5, chance.grant),
                    (6, chance.revoke),
                )
            )
            message = asked()
            leases = rig.keys.store.leases
            expected = twin.judge(
                needs_of(message, {each.id: set(each.keys or ()) for each in leases}),
                asker,
                revision,
            )
            data = message.SerializeToString()
            found = rig.apply(Command(kind, READERS[kind](data), data, asker, revision))
            is_refused = found in (
                errors.PERMISSION_DENIED,
                errors.USER_EMPTY,
                errors.OLD_AUTH_REVISION,
            )
            assert (found if is_refused else None) == expected, message
        if isinstance(found, ErrorKind):
            assert rig.keys.digest() == before
        if random.random() < 0.05:
            before = rig.keys.digest()
            rig.restore()
            assert rig.keys.digest() == before
    users = rig.keys.store.users
    assert (users.is_enabled, users.revision) == (twin.is_enabled, twin.revision)
    again = Rig()
    for index, data in enumerate(rig.log, 1):
        again.replay(data, index)
    assert again.keys.digest() == rig.keys.digest()


@pytest.mark.parametrize("first", range(0, SEEDS, 20))
def test_users_may_do_what_their_twins_may(first: int) -> None:
    for seed in range(first, first + 20):
        try:
            run(seed)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.fixture
def rig() -> Rig:
    """Return one where root and bob exist, and authentication is on."""
    rig = Rig()
    for request in (
        UserRequest(Action.ADD_USER, b"root"),
        UserRequest(Action.GRANT_ROLE, b"root", b"root"),
        UserRequest(Action.ADD_USER, b"bob", secret=b"hash"),
        UserRequest(Action.ENABLE),
    ):
        assert not isinstance(rig.do(request), ErrorKind)
    return rig


def log_in(rig: Rig, since: int = 3) -> Any:
    request = UserRequest(Action.LOG_IN, b"bob", secret=b"digest")
    request.since = since
    return rig.do(request)


def test_a_login_is_told_and_counts_until_the_password_changes(rig: Rig) -> None:
    told: list[Login] = []
    rig.keys.on_logins = told.extend
    index = log_in(rig).index
    rig.keys.notify_watchers()
    rig.keys.notify_watchers()
    assert told == [Login(b"digest", b"bob", index, 1)]
    users = rig.keys.store.users
    assert users.is_login_valid(b"bob", index)
    assert not users.is_login_valid(b"eve", index)
    rig.do(UserRequest(Action.SET_PASSWORD, b"bob", secret=b"new"), b"root")
    assert not users.is_login_valid(b"bob", index)
    assert log_in(rig) is errors.AUTH_FAILED


def test_nobody_need_listen(rig: Rig) -> None:
    log_in(rig)
    rig.keys.notify_watchers()
    assert not rig.keys.store.users.logins


def test_a_login_ends_with_authentication(rig: Rig) -> None:
    index = log_in(rig).index
    rig.do(UserRequest(Action.DISABLE), b"root")
    assert not rig.keys.store.users.is_login_valid(b"bob", index)
    assert log_in(rig) is errors.AUTH_DISABLED


def test_who_has_no_password_gets_none(rig: Rig) -> None:
    request = UserRequest(Action.ADD_USER, b"eve")
    request.has_no_password = True
    rig.do(request, b"root")
    rig.do(UserRequest(Action.SET_PASSWORD, b"eve", secret=b"new"), b"root")
    assert rig.keys.store.users.by_name[b"eve"].hashed == b""


def test_the_leader_ends_leases_whoever_may_write_their_keys(rig: Rig) -> None:
    granted = rig.do(LeaseGrant(7, 10), kind=LEASE_GRANT)
    assert not isinstance(granted, ErrorKind)
    message = b"\x0a\x01k\x18\x07"
    rig.apply(Command(1, READERS[1](message), message, b"root"))
    assert rig.do(LeaseRevoke(7), b"bob", LEASE_REVOKE) is errors.PERMISSION_DENIED
    assert not isinstance(rig.do(LeaseRevoke(7, 1, 5), kind=LEASE_REVOKE), ErrorKind)


def test_without_authentication_everybody_is_root() -> None:
    KVStateMachine().store.users.check_root(b"")


def test_rights_say_which_keys_may_be_read(rig: Rig) -> None:
    for request in (UserRequest(Action.ADD_ROLE, role=b"r"), UserRequest(Action.GRANT, role=b"r")):
        request.has_grant, request.key = True, b"k"
        rig.do(request, b"root")
    rig.do(UserRequest(Action.GRANT_ROLE, b"bob", b"r"), b"root")
    users = rig.keys.store.users
    assert users.permissions_of(b"bob", 0).can_read([b"k"])
    assert not users.permissions_of(b"bob", 0).can_read([b"k", b"l"])
    assert users.permissions_of(b"root", 0).can_read([b"k", b"l"])


@pytest.mark.parametrize("data", [b"", b"\x08\x63"])
def test_what_names_no_action_is_none(data: bytes) -> None:
    with pytest.raises(MalformedError):
        read_user_request(data)


def test_what_a_later_release_adds_is_written_anew_without_it() -> None:
    request = read_user_request(b"\x08\x01\x78\x01")
    assert not request.is_canonical


@pytest.mark.parametrize(
    "records",
    [
        [(7,)],
        [(0, True, 2, 0, 0, 1)],
        [(0, True, 2, 0, 0)],
        [(1, b"r", [(b"k", b"")])],
    ],
    ids=repr,
)
def test_what_are_no_users_is_refused(records: list[Any]) -> None:
    restorer = Restorer()
    restorer.feed((0, 1, 2))
    restorer.feed((6, records))
    with pytest.raises(ContentError):
        restorer.feed((4, 1, -1, 0, 0, 0))


def test_a_right_and_a_role_are_taken_back(rig: Rig) -> None:
    role = UserRequest(Action.ADD_ROLE, role=b"r")
    right = UserRequest(Action.GRANT, role=b"r")
    right.has_grant, right.key = True, b"k"
    back = UserRequest(Action.REVOKE, role=b"r")
    back.key = b"k"
    for request in (role, right, UserRequest(Action.GRANT_ROLE, b"bob", b"r"), back):
        assert not isinstance(rig.do(request, b"root"), ErrorKind)
    assert rig.do(back, b"root") is errors.PERMISSION_NOT_GRANTED
    assert not isinstance(rig.do(UserRequest(Action.REVOKE_ROLE, b"bob", b"r"), b"root"), ErrorKind)
    users = rig.keys.store.users
    assert (users.by_name[b"bob"].roles, users.roles) == ([], {b"r": []})
    for action in (Action.GRANT_ROLE, Action.DELETE_ROLE):
        refusal = rig.do(UserRequest(action, b"bob", b"none"), b"root")
        assert refusal is errors.ROLE_NOT_FOUND


def test_authentication_needs_root_with_its_role() -> None:
    rig = Rig()
    assert rig.do(UserRequest(Action.ENABLE)) is errors.NO_ROOT_USER
    rig.do(UserRequest(Action.ADD_USER, b"root"))
    assert rig.do(UserRequest(Action.ENABLE)) is errors.NO_ROOT_ROLE
