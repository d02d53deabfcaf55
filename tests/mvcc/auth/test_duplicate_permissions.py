"""etcd can store one permission twice, so a restored or imported role may have duplicates."""

import pytest

from etcdpy.base.levels import V3_ALARMS, V3_ENGINE
from etcdpy.base.machine import EntryPosition
from etcdpy.mvcc.auth.commands import administer
from etcdpy.mvcc.auth.permissions import Permission
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.store import Store


@pytest.mark.parametrize(("level", "left"), [(V3_ENGINE, [b""]), (V3_ALARMS, [b"", b"b"])])
def test_a_revoke_removes_all_copies_once_no_member_would_keep_one(level, left):
    store = Store()
    store.users.roles[b"r"] = [Permission(b"a", end, 2) for end in (b"", b"b", b"b")]
    request = UserRequest(Action.REVOKE)
    request.role = b"r"
    request.key = b"a"
    request.range_end = b"b"
    administer(store, request, EntryPosition(1, 1, level))
    assert [one.range_end for one in store.users.roles[b"r"]] == left
