"""Users, roles and permissions agree with a naive model that checks every key separately.

A failure reports its seed, and `run(seed)` reproduces it.
"""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from etcdpy.base.errors import ContentError
from etcdpy.mvcc.auth.requests import Action, UserRequest, read_user_request
from etcdpy.mvcc.auth.users import Login
from etcdpy.mvcc.command import LEASE_GRANT, LEASE_REVOKE, Command
from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.snapshot.restorer import Restorer
from etcdpy.pb import errors
from etcdpy.pb.errors import ErrorKind
from etcdpy.pb.wire import MalformedError
from tests.mvcc.logged_machine import LoggedMachine
from tests.mvcc.random_requests import KEYS, RandomRequests
from tests.mvcc.session import READERS
from tests.mvcc.twins import SOAK_FACTOR
from tests.mvcc.user_model import UserModel, needs_of

SEEDS = 40 * SOAK_FACTOR
STEPS = 80
ACTIONS = [action for action in Action if action != Action.LOG_IN]
NAMES = [b"root", b"bob", b"eve", b""]
ROLES = [b"root", b"r1", b"r2", b""]


def draw_request(random: Random, action: Action | None = None) -> UserRequest:
    action = action or random.choice([*ACTIONS, Action.GRANT, Action.GRANT_ROLE, Action.ADD_USER])
    request = UserRequest(action, random.choice(NAMES), random.choice(ROLES))
    request.has_grant, request.grant = random.random() < 0.9, random.randint(-1, 3)
    request.key = random.choice([*KEYS, b""])
    request.range_end = random.choice([b"", b"", b"\0", *KEYS])
    request.has_no_password = random.random() < 0.2
    return request


def setup_requests(random: Random) -> Iterator[UserRequest]:
    """Yield requests that create users with some permissions."""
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
    requests = RandomRequests(seed)
    machine = LoggedMachine()
    model = UserModel(KEYS)
    random = requests.random
    for request in setup_requests(random):
        found = machine.do(request)
        expected = model.administer(request, b"")
        assert (found if isinstance(found, ErrorKind) else None) == expected, request.action
    for _ in range(STEPS):
        user = random.choice([b"root", b"bob", b"bob", *NAMES])
        before = machine.keys.digest()
        if random.random() < 0.3:
            request = draw_request(random)
            found = machine.do(request, user)
            expected = model.administer(request, user)
            assert (found if isinstance(found, ErrorKind) else None) == expected, request.action
        else:
            revision = random.choice([0, 0, model.revision, model.revision - 1])
            kind, draw = random.choice(
                (
                    (1, requests.put),
                    (2, requests.delete_range),
                    (3, requests.txn),
                    (5, requests.grant),
                    (6, requests.revoke),
                )
            )
            message = draw()
            leases = machine.keys.store.leases
            expected = model.authorize(
                needs_of(message, {each.id: set(each.keys or ()) for each in leases}),
                user,
                revision,
            )
            data = message.SerializeToString()
            found = machine.apply(Command(kind, READERS[kind](data), data, user, revision))
            is_denied = found in (
                errors.PERMISSION_DENIED,
                errors.USER_EMPTY,
                errors.OLD_AUTH_REVISION,
            )
            assert (found if is_denied else None) == expected, message
        if isinstance(found, ErrorKind):
            assert machine.keys.digest() == before
        if random.random() < 0.05:
            before = machine.keys.digest()
            machine.restore()
            assert machine.keys.digest() == before
    users = machine.keys.store.users
    assert (users.is_enabled, users.revision) == (model.is_enabled, model.revision)
    again = LoggedMachine()
    for index, data in enumerate(machine.log, 1):
        again.replay(data, index)
    assert again.keys.digest() == machine.keys.digest()


@pytest.mark.parametrize("first", range(0, SEEDS, 20))
def test_authorization_agrees_with_the_model(first: int) -> None:
    for seed in range(first, first + 20):
        try:
            run(seed)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.fixture
def machine() -> LoggedMachine:
    """Return a state machine with the users root and bob, and authentication enabled."""
    machine = LoggedMachine()
    for request in (
        UserRequest(Action.ADD_USER, b"root"),
        UserRequest(Action.GRANT_ROLE, b"root", b"root"),
        UserRequest(Action.ADD_USER, b"bob", secret=b"hash"),
        UserRequest(Action.ENABLE),
    ):
        assert not isinstance(machine.do(request), ErrorKind)
    return machine


def log_in(machine: LoggedMachine, since: int = 3) -> Any:
    request = UserRequest(Action.LOG_IN, b"bob", secret=b"digest")
    request.since = since
    return machine.do(request)


def test_a_login_is_reported_and_valid_until_the_password_changes(machine: LoggedMachine) -> None:
    reported: list[Login] = []
    machine.keys.on_logins = reported.extend
    index = log_in(machine).index
    machine.keys.notify_watchers()
    machine.keys.notify_watchers()
    assert reported == [Login(b"digest", b"bob", index, 1)]
    users = machine.keys.store.users
    assert users.is_login_valid(b"bob", index)
    assert not users.is_login_valid(b"eve", index)
    machine.do(UserRequest(Action.SET_PASSWORD, b"bob", secret=b"new"), b"root")
    assert not users.is_login_valid(b"bob", index)
    assert log_in(machine) is errors.AUTH_FAILED


def test_a_login_needs_no_listener(machine: LoggedMachine) -> None:
    log_in(machine)
    machine.keys.notify_watchers()
    assert not machine.keys.store.users.logins


def test_disabling_authentication_ends_logins(machine: LoggedMachine) -> None:
    index = log_in(machine).index
    machine.do(UserRequest(Action.DISABLE), b"root")
    assert not machine.keys.store.users.is_login_valid(b"bob", index)
    assert log_in(machine) is errors.AUTH_DISABLED


def test_a_user_created_without_a_password_cannot_get_one(machine: LoggedMachine) -> None:
    request = UserRequest(Action.ADD_USER, b"eve")
    request.has_no_password = True
    machine.do(request, b"root")
    machine.do(UserRequest(Action.SET_PASSWORD, b"eve", secret=b"new"), b"root")
    assert machine.keys.store.users.by_name[b"eve"].hashed == b""


def test_the_leader_revokes_leases_regardless_of_key_permissions(machine: LoggedMachine) -> None:
    granted = machine.do(LeaseGrant(7, 10), kind=LEASE_GRANT)
    assert not isinstance(granted, ErrorKind)
    message = b"\x0a\x01k\x18\x07"
    machine.apply(Command(1, READERS[1](message), message, b"root"))
    assert machine.do(LeaseRevoke(7), b"bob", LEASE_REVOKE) is errors.PERMISSION_DENIED
    assert not isinstance(machine.do(LeaseRevoke(7, 1, 5), kind=LEASE_REVOKE), ErrorKind)


def test_without_authentication_every_client_is_root() -> None:
    KVStateMachine().store.users.check_root(b"")


def test_permissions_decide_which_keys_can_be_read(machine: LoggedMachine) -> None:
    for request in (UserRequest(Action.ADD_ROLE, role=b"r"), UserRequest(Action.GRANT, role=b"r")):
        request.has_grant = True
        request.key = b"k"
        machine.do(request, b"root")
    machine.do(UserRequest(Action.GRANT_ROLE, b"bob", b"r"), b"root")
    users = machine.keys.store.users
    assert users.permissions_of(b"bob", 0).can_read([b"k"])
    assert not users.permissions_of(b"bob", 0).can_read([b"k", b"l"])
    assert users.permissions_of(b"root", 0).can_read([b"k", b"l"])


@pytest.mark.parametrize("data", [b"", b"\x08\x63"])
def test_a_request_without_an_action_is_rejected(data: bytes) -> None:
    with pytest.raises(MalformedError):
        read_user_request(data)


def test_unknown_fields_are_dropped_when_a_request_is_encoded_again() -> None:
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
def test_malformed_user_records_are_rejected(records: list[Any]) -> None:
    restorer = Restorer()
    restorer.feed((0, 1, 2))
    restorer.feed((6, records))
    with pytest.raises(ContentError):
        restorer.feed((4, 1, -1, 0, 0, 0))


def test_a_permission_and_a_role_can_be_revoked(machine: LoggedMachine) -> None:
    role = UserRequest(Action.ADD_ROLE, role=b"r")
    permission = UserRequest(Action.GRANT, role=b"r")
    permission.has_grant = True
    permission.key = b"k"
    back = UserRequest(Action.REVOKE, role=b"r")
    back.key = b"k"
    for request in (role, permission, UserRequest(Action.GRANT_ROLE, b"bob", b"r"), back):
        assert not isinstance(machine.do(request, b"root"), ErrorKind)
    assert machine.do(back, b"root") is errors.PERMISSION_NOT_GRANTED
    assert not isinstance(
        machine.do(UserRequest(Action.REVOKE_ROLE, b"bob", b"r"), b"root"), ErrorKind
    )
    users = machine.keys.store.users
    assert (users.by_name[b"bob"].roles, users.roles) == ([], {b"r": []})
    for action in (Action.GRANT_ROLE, Action.DELETE_ROLE):
        error_kind = machine.do(UserRequest(action, b"bob", b"none"), b"root")
        assert error_kind is errors.ROLE_NOT_FOUND


def test_enabling_authentication_needs_the_root_user_and_role() -> None:
    machine = LoggedMachine()
    assert machine.do(UserRequest(Action.ENABLE)) is errors.NO_ROOT_USER
    machine.do(UserRequest(Action.ADD_USER, b"root"))
    assert machine.do(UserRequest(Action.ENABLE)) is errors.NO_ROOT_ROLE
