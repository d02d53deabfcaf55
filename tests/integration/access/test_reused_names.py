"""A new role or user inherits nothing from a removed one of the same name."""

import pytest

import etcdpy
from tests.harness.auth_requests import FAST_HASHES, basic, http
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Member
from tests.harness.releases import PREVIOUS, unpack_release

ROLE = {"role": "ops", "permissions": {"kv": {"read": ["/*"]}}}
JWT = "--auth-token=jwt,sign-method=HS256,priv-key={}"


@pytest.fixture
def flags(tmp_path):
    (tmp_path / "password").write_text("pw")
    return (*FAST_HASHES, f"--root-password-file={tmp_path / 'password'}")


@pytest.fixture
def member(tmp_path, flags):
    with Member(Kind.ETCDPY, tmp_path, *flags) as member:
        yield member


def administer(member, method, path, body=None):
    response = http(member, method, f"/v2/auth/{path}", body, basic("root:pw"))
    assert response.status in (200, 201), response.body
    return response


def add_user(member, name, password="pw", roles=("ops",)):
    administer(member, "PUT", f"users/{name}", {"user": name, "password": password, "roles": roles})


def may_read(member, login):
    http(member, "GET", "/v2/keys/", None, basic("root:pw"))  # the member has now caught up
    return http(member, "GET", "/v2/keys/", None, basic(login)).status == 200


def test_a_new_v2_role_has_no_former_users_on_either_release(tmp_path, flags):
    with Cluster(Kind.ETCDPY, tmp_path, 2, *flags) as cluster:
        current, previous = cluster.members
        previous.sources = unpack_release(PREVIOUS)
        cluster.start()
        administer(current, "PUT", "roles/ops", ROLE)
        for name in ("ann", "_hidden"):
            add_user(current, name)
            assert may_read(previous, f"{name}:pw")
        administer(current, "DELETE", "roles/ops")
        administer(previous, "PUT", "roles/ops", ROLE)
        for member in cluster.members:
            assert not may_read(member, "ann:pw")
            assert not may_read(member, "_hidden:pw")
        administer(current, "PUT", "users/ann", {"user": "ann", "grant": ["ops"]})
        assert may_read(previous, "ann:pw")


def test_a_v2_role_can_be_granted_before_it_exists_and_the_log_says_so(member):
    add_user(member.start(), "ann")
    administer(member, "PUT", "roles/ops", ROLE)
    assert may_read(member, "ann:pw")
    member.wait_for_log("the new role ops already has 1 users")


def test_a_new_v2_user_has_neither_the_former_roles_nor_the_cached_password(member):
    administer(member.start(), "PUT", "roles/ops", ROLE)
    add_user(member, "ann", "old")
    assert may_read(member, "ann:old")
    for roles, is_allowed in ((["ops"], True), ([], False)):
        administer(member, "DELETE", "users/ann")
        add_user(member, "ann", "new", roles)
        assert not may_read(member, "ann:old")
        assert may_read(member, "ann:new") == is_allowed


def log_in(member, name, password):
    login = {"name": name, "password": password}
    return http(member, "POST", "/v3/auth/authenticate", login).json()["token"]


def list_allowed(member, token):
    """Return what a token may do, of a read and an administrator's query and change."""
    statuses = {
        "read": http(member, "POST", "/v3/kv/range", {"key": "YQ=="}, token).status,
        "query": http(member, "POST", "/v3/auth/user/list", {}, token).status,
        "change": http(member, "POST", "/v3/auth/enable", {}, token).status,
    }
    return {action for action, status in statuses.items() if status == 200}


def test_a_new_v3_role_has_no_former_users(member):
    with etcdpy.Client(member.start().client_url, user="root", password="pw") as root:
        root.auth.add_user("ann", "pw")
        root.auth.add_role("ops")
        root.auth.grant_role("ann", "ops")
        root.auth.delete_role("ops")
        root.auth.add_role("ops")
        assert root.auth.get_user("ann").roles == ()


@pytest.mark.parametrize("is_signed", [False, True], ids=["simple", "JWT"])
def test_a_new_v3_user_does_not_revive_a_former_token(member, tmp_path, is_signed):
    if is_signed:
        (tmp_path / "key").write_text("k" * 64)
        member.options += (JWT.format(tmp_path / "key"),)
    with etcdpy.Client(member.start().client_url, user="root", password="pw") as root:
        root.auth.add_user("ann", "old")
        token = log_in(member, "ann", "old")
        root.auth.delete_user("ann")
        root.auth.add_user("ann", "new")
        root.auth.grant_role("ann", "root")
    assert len(list_allowed(member, log_in(member, "ann", "new"))) == 3
    assert list_allowed(member, token) == set()
