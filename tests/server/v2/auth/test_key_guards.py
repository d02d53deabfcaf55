"""Each request for keys needs exactly the permission for what it does, and its client must stay.

Source: spec/v2/auth.md sections 4 to 6.
"""

import json
import socket
import struct

import pytest

from etcdpy.base.system import tcp_options
from tests.harness.auth_requests import basic
from tests.harness.client import FORM
from tests.harness.deadlines import DEADLINE_S
from tests.harness.held_passwords import holding_password_checks
from tests.harness.process import wait_until
from tests.server.v2.asking import ask, begin, finish
from tests.server.v2.member_thread import MemberThread

KEY = ["/app"]
TREE = ["/app", "/app/*"]
CHILDREN = ["/app/*"]
#: The permissions of each user, who has one role of the same name.
USERS = {
    "key-reader": {"read": KEY, "write": []},
    "tree-reader": {"read": TREE, "write": []},
    "child-reader": {"read": CHILDREN, "write": []},
    "key-writer": {"read": [], "write": KEY},
    "tree-writer": {"read": [], "write": TREE},
    "child-writer": {"read": [], "write": CHILDREN},
}
READ_KEY = {"key-reader", "tree-reader"}
READ_TREE = {"tree-reader"}
READ_CHILDREN = {"tree-reader", "child-reader"}
WRITE_TREE = {"tree-writer"}
WRITE_CHILDREN = {"tree-writer", "child-writer"}
#: The method, target and form of a request, and the users who may make it. `{index}` is the index
#: at which `/app` was created.
REQUESTS = [
    ("GET", "/v2/keys/app", None, READ_TREE),
    ("GET", "/v2/keys/app?sorted=true", None, READ_TREE),
    ("GET", "/v2/keys/app?recursive=true", None, READ_TREE),
    ("GET", "/v2/keys/app/?recursive=true", None, READ_CHILDREN),
    ("HEAD", "/v2/keys/app", None, READ_TREE),
    ("HEAD", "/v2/keys/app?recursive=true", None, READ_TREE),
    ("GET", "/v2/keys/app?quorum=true", None, READ_TREE),
    ("GET", "/v2/keys/app?quorum=true&recursive=true", None, READ_TREE),
    ("GET", "/v2/keys/app?after=0&recursive=true", None, READ_TREE),
    ("GET", "/v2/keys/app?wait=true&waitIndex={index}", None, READ_KEY),
    ("GET", "/v2/keys/app?wait=true&waitIndex={index}&recursive=true", None, READ_TREE),
    ("GET", "/v2/raw/app/child", None, READ_CHILDREN),
    ("GET", "/v2/raw/app/", None, READ_CHILDREN),
    ("PUT", "/v2/keys/app", "dir=true&prevExist=true", WRITE_TREE),
    ("PUT", "/v2/keys/app/child", "value=new", WRITE_CHILDREN),
    ("POST", "/v2/keys/app", "value=new", WRITE_TREE),
    ("POST", "/v2/raw/app/", "new", WRITE_CHILDREN),
    ("DELETE", "/v2/keys/app/child", None, WRITE_CHILDREN),
    ("DELETE", "/v2/keys/app?recursive=true", None, WRITE_TREE),
    ("DELETE", "/v2/keys/app/?recursive=true", None, WRITE_CHILDREN),
    ("DELETE", "/v2/raw/app?recursive=true", None, WRITE_TREE),
]


@pytest.fixture(scope="module")
def member():
    with MemberThread() as member:

        def create(path, document):
            assert ask(member.port, "PUT", path, json.dumps(document)).status in (200, 201)

        for name, permissions in {**USERS, "guest": {"read": ["/*"], "write": []}}.items():
            create(f"/v2/auth/roles/{name}", {"role": name, "permissions": {"kv": permissions}})
        for name in (*USERS, "root"):
            create(f"/v2/auth/users/{name}", {"user": name, "password": "pw", "roles": [name]})
        assert ask(member.port, "PUT", "/v2/auth/enable").status == 200
        yield member


def begin_as(member, user, method, target, form=None):
    headers = {"Authorization": basic(f"{user}:pw"), "Content-Type": FORM}
    return begin(member.port, method, target, form, headers)


def ask_as(member, user, method, target, form=None):
    return finish(begin_as(member, user, method, target, form))


def forget_login(member, user):
    """Make the user's next request wait for a password check."""
    header = basic(f"{user}:pw").encode()
    member.call(lambda: member.backend.access.v2.credential_cache.drop(header))


def create_directory(member):
    """Create `/app` again with one child, and return the index of the directory's creation."""
    ask_as(member, "root", "DELETE", "/v2/keys/app?recursive=true")
    index = ask_as(member, "root", "PUT", "/v2/keys/app", "dir=true").index
    ask_as(member, "root", "PUT", "/v2/keys/app/child", "value=old")
    return index


def wait_until_idle(member):
    wait_until(lambda: not member.server.connection_count, DEADLINE_S, "no connection is left")


@pytest.mark.slow
@pytest.mark.parametrize("login", ["checked", "cached"])
@pytest.mark.parametrize(("method", "target", "form", "permitted"), REQUESTS)
def test_a_request_needs_its_own_permission(member, *, method, target, form, permitted, login):
    def status_for(user, index):
        if login == "checked":
            forget_login(member, user)
        else:
            ask_as(member, user, "GET", "/v2/keys/other")
        return ask_as(member, user, method, target.format(index=index), form).status

    index = create_directory(member)
    before = ask_as(member, "root", "PUT", "/v2/keys/marker").index
    for user in sorted(USERS.keys() - permitted):
        assert status_for(user, index) == 401, user
    # A write that ran in spite of its rejection would be in the log before this one.
    assert ask_as(member, "root", "PUT", "/v2/keys/marker").index == before + 1
    for user in sorted(permitted):
        assert status_for(user, create_directory(member)) in (200, 201), user


def test_a_user_without_roles_is_not_a_guest(member):
    user = json.dumps({"user": "idle", "password": "pw"})
    assert ask_as(member, "root", "PUT", "/v2/auth/users/idle", user).status == 201
    assert ask(member.port, "GET", "/v2/keys/").status == 200
    assert ask_as(member, "idle", "GET", "/v2/keys/").status == 401


def test_a_password_counts_only_in_the_basic_scheme(member):
    headers = {"Authorization": basic("root:pw").replace("Basic", "Token")}
    assert ask(member.port, "GET", "/v2/keys/", headers=headers).status == 401


@pytest.mark.parametrize("departure", ["reset", "close"])
def test_a_write_is_dropped_if_its_client_leaves_during_the_login(member, monkeypatch, departure):
    """It would otherwise undo what the client has since written through another member."""
    create_directory(member)
    forget_login(member, "tree-writer")
    with holding_password_checks() as wait_for_check:
        leaving = begin_as(member, "tree-writer", "PUT", "/v2/keys/app/child", "value=late")
        wait_for_check()
        if departure == "reset":
            leaving.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            leaving.close()
            wait_until_idle(member)
        else:
            leaving.close()
            # A closed socket looks like a half-close, and so only counts after this time.
            monkeypatch.setattr(tcp_options, "HALF_CLOSE_WAIT_S", 0)
    # This login ends no earlier than the first, so its write would be the later one.
    assert ask_as(member, "tree-writer", "PUT", "/v2/keys/app/marker").status == 201
    assert ask_as(member, "root", "GET", "/v2/raw/app/child").body == b"old"
    wait_until_idle(member)
