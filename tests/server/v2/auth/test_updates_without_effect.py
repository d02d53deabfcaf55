"""An update of a user or role that changes nothing fails, also if it is the first one."""

import pytest

from tests.harness.auth_requests import FAST_HASHES, etcdctl, http, succeed
from tests.harness.process import Kind, Member


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *FAST_HASHES) as one:
        yield one.start()


def put(member, kind, name, **fields):
    return http(member, "PUT", f"/v2/auth/{kind}s/{name}", {kind: name, **fields})


@pytest.mark.parametrize(("name", "roles"), [("ann", None), ("bob", ["b", "a"])])
def test_an_empty_password_is_no_change_of_the_password(member, name, roles):
    assert put(member, "user", name, password="old", roles=roles).status in (200, 201)
    response = put(member, "user", name, password="")
    assert (response.status, b"User not updated" in response.body) == (400, True)


def test_etcdctl_does_not_report_an_empty_password_as_set(member):
    assert etcdctl(member, "user", "add", "eve:old", api="2")[0] == 0
    code, out, err = etcdctl(member, "user", "add", "eve:", api="2")
    assert (code, out, "User not updated" in err) == (1, "", True)


@pytest.mark.parametrize(
    ("name", "held"),
    [("reader", {"read": ["/config/*"]}), ("unsorted", {"read": ["/b", "/a"], "write": []})],
)
def test_a_mistyped_revocation_fails(member, name, held):
    assert put(member, "role", name, permissions={"kv": held}).status == 201
    response = put(member, "role", name, revoke={"kv": {"read": ["/confg/*"]}})
    assert (response.status, b"Role not updated" in response.body) == (400, True)


@pytest.mark.parametrize(("name", "kept"), [("app", "/config/*"), ("guest", "*")])
def test_a_right_pattern_does_not_hide_a_mistyped_one(member, name, kept):
    put(member, "role", name)
    assert put(member, "role", name, grant={"kv": {"read": [kept, "/right"]}}).status == 200
    response = put(member, "role", name, revoke={"kv": {"read": ["/right", "/*"]}})
    assert (response.status, b"ungranted permission /* for" in response.body) == (409, True)
    assert b"/right" in http(member, "GET", f"/v2/auth/roles/{name}").body


@pytest.mark.parametrize("path", ["/billing", "/billing/", "/"])
def test_etcdctl_revokes_a_directory_as_user_add_has_granted_it(member, path):
    name = f"user{len(path)}"
    succeed(member, "user", "add", f"{name}:pw", "--readwrite", path, api="2")
    granted = succeed(member, "role", "get", name, api="2")
    succeed(member, "role", "revoke", name, "--path", path, "--write", api="2")
    reads, heading, _ = granted.partition("KV Write:\n")
    assert succeed(member, "role", "get", name, api="2") == reads + heading
    succeed(member, "role", "revoke", name, "--path", path, "--readwrite", api="2")
    assert "/" not in succeed(member, "role", "get", name, api="2")
