"""No user keeps a deleted role, whichever change of a user overlaps with the deletion."""

import asyncio

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.server.access.v2.rules import Role, User
from etcdpy.server.credentials.passwords import Passwords
from etcdpy.server.v2.auth.changes import AuthChanges
from tests.http.backend import TreeBackend


class Member:
    """One member's changes to a shared tree. `meanwhile` runs before its next write to a path."""

    def __init__(self, backend):
        self.tree = backend.tree
        self.now_ns = backend.now_ns
        self.linearized = backend.linearized
        self.store = backend.access.v2.store
        self.changes = AuthChanges(self, self.store, Passwords(4))
        self.meanwhile = {}
        self._backend = backend

    async def propose(self, command, request=None):
        if action := self.meanwhile.pop(command.path, None):
            await action()
        return await self._backend.propose(command)


def run(scenario, user_count=1):
    """Return the users after a scenario, which gets two members. Each begins with two roles."""

    async def play():
        backend = TreeBackend()
        first, second = Member(backend), Member(backend)
        await first.changes.create_role(Role("ops"))
        for number in range(user_count):
            await first.changes.create_user(User(f"u{number}", "pw", ("ops", "other")))
        await scenario(first, second)
        assert first.store.find_role("ops") is None
        return [first.store.get_user(name) for name in first.store.user_names()]

    return asyncio.run(play())


def test_a_deletion_that_is_cut_short_can_be_repeated():
    async def fail():
        raise EtcdError(RAFT_INTERNAL, b"timed out")

    async def scenario(first, second):
        first.meanwhile[b"/2/users/u20"] = fail
        with pytest.raises(EtcdError):
            await first.changes.delete_role("ops")
        await second.changes.delete_role("ops")

    assert [user.roles for user in run(scenario, 40)] == [("other",)] * 40


def test_the_revocation_undoes_no_other_change():
    async def scenario(first, second):
        first.meanwhile[b"/2/users/u0"] = lambda: second.changes.update_user(
            User("u0", grant=("new",))
        )
        first.meanwhile[b"/2/users/u1"] = lambda: second.changes.delete_user("u1")
        await first.changes.delete_role("ops")

    assert [user.roles for user in run(scenario, 2)] == [("new", "other")]


def test_a_grant_just_before_the_deletion_is_revoked():
    async def scenario(first, second):
        first.meanwhile[b"/2/roles/ops"] = lambda: second.changes.update_user(
            User("u0", grant=("ops",))
        )
        await first.changes.delete_role("ops")

    assert run(scenario)[0].roles == ("other",)


def test_a_late_change_of_the_password_does_not_bring_the_role_back():
    async def scenario(first, second):
        first.meanwhile[b"/2/users/u0"] = lambda: second.changes.delete_role("ops")
        await first.changes.update_user(User("u0", "new"))

    assert run(scenario)[0].roles == ("other",)
