"""Users, roles and the enabled flag in the tree: the commands of each change, and failures.

Source: spec/v2/auth.md sections 2 and 3.4.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable

import pytest

from etcdpy.base.error_texts import KEY_NOT_FOUND, RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.logs import NOTICE
from etcdpy.server.access.v2.rules import AuthError, Permissions, Role, User
from etcdpy.server.access.v2.store import AuthStore
from etcdpy.server.credentials.passwords import Passwords
from etcdpy.server.v2.auth.changes import AuthChanges
from etcdpy.tree.command import Command
from etcdpy.tree.event import Event
from tests.http.backend import TreeBackend

DIRECTORIES = ["/2", "/2/users", "/2/roles", "/2/enabled"]


class Recorder(TreeBackend):
    """A backend that records proposals and can be made to fail."""

    def __init__(self) -> None:
        super().__init__()
        self.commands: list[Command] = []
        self.fails_reads = False
        self.fails_writes = False
        self.delay: asyncio.Event | None = None

    def propose(self, command: Command, request=None) -> asyncio.Future[Event]:
        self.commands.append(command)
        if self.fails_writes:
            raise EtcdError(RAFT_INTERNAL, b"etcdserver: request timed out")
        return super().propose(command)

    def linearized(self) -> asyncio.Future[int]:
        if self.fails_reads:
            raise EtcdError(RAFT_INTERNAL, b"etcdserver: request timed out")
        return super().linearized()

    def paths(self) -> list[str]:
        """Return the paths of the commands since the last call."""
        paths = [command.path.decode() for command in self.commands]
        self.commands.clear()
        return paths


@pytest.fixture
def backend() -> Recorder:
    return Recorder()


@pytest.fixture
def store(backend: Recorder) -> AuthStore:
    return backend.access.v2.store


@pytest.fixture
def changes(backend: Recorder) -> AuthChanges:
    return backend.auth_changes


def test_the_first_change_creates_the_directories_once(
    backend: Recorder, changes: AuthChanges
) -> None:
    async def use() -> None:
        await changes.create_user(User("bob", "pw"))
        assert backend.paths() == [*DIRECTORIES, "/2/users/bob"]
        assert backend.tree.index == 3 + 5
        await changes.create_role(Role("r"))
        assert backend.paths() == ["/2/roles/r"]
        with pytest.raises(AuthError):
            await changes.create_role(Role("r"))
        assert backend.tree.index == 3 + 6

    asyncio.run(use())
    switch = backend.tree.find_node(b"/2/enabled")
    assert switch is not None
    assert switch.value == b"false"


def test_a_new_process_proposes_the_directories_again_without_effect(backend: Recorder) -> None:
    async def use() -> None:
        for number in range(2):
            changes = AuthChanges(backend, AuthStore(backend.tree), Passwords())
            await changes.create_role(Role(f"r{number}"))
            assert backend.paths() == [*DIRECTORIES, f"/2/roles/r{number}"]
        assert backend.tree.index == 3 + 4 + 2

    asyncio.run(use())


def test_enabling_creates_the_guest_role_unless_it_exists(
    backend: Recorder, store: AuthStore, changes: AuthChanges
) -> None:
    async def use() -> None:
        await changes.create_user(User("root", "pw"))
        backend.paths()
        await changes.enable()
        assert backend.paths() == ["/2/roles/guest", "/2/enabled"]
        await changes.disable()
        await changes.enable()
        assert backend.paths() == ["/2/enabled", "/2/enabled"]
        assert store.get_role("guest").permissions == Permissions((), ())

    asyncio.run(use())


def test_a_rejected_change_proposes_nothing(backend: Recorder, changes: AuthChanges) -> None:
    async def use() -> None:
        for change, message in (
            (changes.enable(), "No root user available, please create one"),
            (changes.disable(), "already disabled"),
            (changes.create_user(User("bob")), "Cannot create user bob with an empty password"),
            (changes.update_user(User("bob", grant=("r",))), "User bob does not exist."),
            (changes.create_role(Role("root")), "Cannot modify role root: is root role."),
            (changes.delete_role("root"), "Cannot modify role root: is root role."),
            (changes.update_role(Role("r")), "Role r does not exist."),
        ):
            with pytest.raises(AuthError) as caught:
                await change
            assert caught.value.message == message
        assert backend.paths() == []

    asyncio.run(use())


def test_names_with_path_syntax_match_no_user_or_role(
    backend: Recorder, store: AuthStore, changes: AuthChanges
) -> None:
    async def use() -> None:
        await changes.create_user(User("bob", "pw"))
        await changes.create_role(Role("r"))
        before = backend.tree.stats.counts()
        for name in ("", ".", "..", "/bob", "../users/bob", "x/../bob", "bob/", "../roles/r"):
            assert store.find_user(name) is None
            assert store.find_role(name) is None
            assert store.find_permissions(name) is None
        assert backend.tree.stats.counts() == before, "the tree was not even asked"

    asyncio.run(use())


def test_overlong_names_are_not_cached(store: AuthStore) -> None:
    for size in (255, 256, 257, 700_000):
        assert store.find_user("x" * size) is None
    assert store._path_of.cache_info().currsize == 2


def test_lists_are_sorted_by_bytes_and_omit_hidden_names(
    store: AuthStore, changes: AuthChanges
) -> None:
    async def use() -> None:
        assert store.user_names() == []
        assert store.role_names() == ["root"]
        for name in ("é", "b", "_h", "Z", "a b", "s"):
            await changes.create_user(User(name, "pw"))
            await changes.create_role(Role(name))
        assert store.user_names() == ["Z", "a b", "b", "s", "é"]
        assert store.role_names() == ["Z", "a b", "b", "root", "s", "é"]
        assert store.get_user("_h").name == "_h"

    asyncio.run(use())


def test_two_concurrent_grants_both_take_effect(store: AuthStore, changes: AuthChanges) -> None:
    async def use() -> None:
        await changes.create_user(User("bob", "pw"))
        await changes.create_role(Role("r"))
        await asyncio.gather(
            *(changes.update_user(User("bob", grant=(f"r{n}",))) for n in range(5)),
            *(changes.update_role(Role("r", grant=Permissions((f"/{n}",)))) for n in range(5)),
        )
        assert store.get_user("bob").roles == ("r0", "r1", "r2", "r3", "r4")
        assert store.get_role("r").permissions.read == ("/0", "/1", "/2", "/3", "/4")

    asyncio.run(use())


Change = Callable[[AuthChanges], Awaitable[object]]
WRITES: dict[str, Change] = {
    "new user": lambda changes: changes.create_user(User("new", "pw")),
    "user": lambda changes: changes.update_user(User("bob", "pw")),
    "removed user": lambda changes: changes.delete_user("bob"),
    "new role": lambda changes: changes.create_role(Role("new")),
    "role": lambda changes: changes.update_role(Role("r", grant=Permissions(("/a",)))),
    "removed role": lambda changes: changes.delete_role("r"),
    "on": lambda changes: changes.enable(),
}


@pytest.mark.parametrize("change", WRITES.values(), ids=WRITES)
def test_a_write_that_fails_is_an_error(
    backend: Recorder, changes: AuthChanges, change: Change, caplog: pytest.LogCaptureFixture
) -> None:
    async def use() -> None:
        await changes.create_user(User("root", "pw"))
        await changes.create_user(User("bob", "pw"))
        await changes.create_role(Role("r"))
        backend.fails_writes = True
        caplog.clear()
        with pytest.raises(EtcdError) as caught:
            await change(changes)
        assert caught.value.code == RAFT_INTERNAL
        assert all(record.levelno != NOTICE for record in caplog.records)

    caplog.set_level(logging.INFO, "etcdpy")
    asyncio.run(use())


def test_without_a_quorum_a_user_counts_as_absent_where_that_is_safe(
    backend: Recorder, changes: AuthChanges
) -> None:
    async def use() -> None:
        await changes.create_user(User("root", "pw"))
        backend.fails_reads = True
        with pytest.raises(AuthError) as caught:
            await changes.enable()
        assert caught.value.status == 409
        with pytest.raises(AuthError) as caught:
            await changes.create_or_update_user(User("root", "pw"))
        assert caught.value.message == "User root already exists."
        with pytest.raises(EtcdError):
            await changes.update_user(User("root", grant=("r",)))
        with pytest.raises(EtcdError):
            await changes.update_role(Role("r"))

    asyncio.run(use())


def test_a_user_deleted_during_an_update_stays_deleted(
    backend: Recorder, store: AuthStore, changes: AuthChanges, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its password is being hashed while another member removes it."""

    async def use() -> None:
        await changes.create_user(User("bob", "pw"))
        real = backend.access.v2.passwords.hash

        async def hash_slowly(password: str, current: str) -> str:
            await changes.delete_user("bob")
            return await real(password, current)

        monkeypatch.setattr(backend.access.v2.passwords, "hash", hash_slowly)
        with pytest.raises(EtcdError) as caught:
            await changes.update_user(User("bob", "new"))
        assert caught.value.code == KEY_NOT_FOUND
        assert store.find_user("bob") is None

    asyncio.run(use())


def test_changes_are_logged_with_etcds_messages(
    changes: AuthChanges, caplog: pytest.LogCaptureFixture
) -> None:
    async def use() -> None:
        await changes.create_user(User("root", "pw"))
        await changes.update_user(User("root", "pw"))
        await changes.enable()
        await changes.update_role(Role("guest", revoke=Permissions(("/*",))))
        await changes.delete_role("guest")
        await changes.disable()
        await changes.delete_user("root")

    caplog.set_level(logging.INFO, "etcdpy")
    asyncio.run(use())
    assert caplog.messages == [
        "created user root",
        "updated user root",
        "no guest role access found, creating default",
        "created new role guest",
        "auth: enabled auth",
        "updated role guest",
        "deleted role guest",
        "auth: disabled auth",
        "deleted user root",
    ]
    assert {record.name for record in caplog.records} == {"etcdpy.etcdserver.auth"}


def test_creating_a_role_twice_is_a_conflict(changes: AuthChanges) -> None:
    async def use() -> None:
        await changes.create_role(Role("r"))
        with pytest.raises(AuthError) as caught:
            await changes.create_role(Role("r"))
        assert caught.value.status == 409

    asyncio.run(use())
