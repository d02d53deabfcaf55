"""An empty password never logs in, however it was stored and wherever it is sent."""

from base64 import b64encode

import bcrypt
import pytest

import etcdpy
from tests.harness.auth_requests import FAST_HASHES, basic, http
from tests.harness.process import Kind, Member
from tests.harness.releases import PREVIOUS, unpack_release

#: bcrypt gives these the same hash.
EMPTY = ("", "\0")


def call(member, path, **fields):
    return http(member, "POST", f"/v3/auth/{path}", fields)


def enable_v3(member):
    """Enable authentication, with the existing user ops as a second root."""
    assert call(member, "user/add", name="root", password="pw").status == 200
    for user in ("root", "ops"):
        assert call(member, "user/grant", user=user, role="root").status == 200
    assert call(member, "enable").status == 200


def list_open_ways(member, name, password):
    """Return the ways to log in that accept a password."""
    login = basic(f"{name}:{password}")
    statuses = {
        path: http(member, "GET", path, None, login).status
        for path in ("/v2/keys/", "/v2/auth/users")
    }
    statuses["gateway"] = call(member, "authenticate", name=name, password=password).status
    return {way for way, status in statuses.items() if status == 200}


@pytest.fixture
def member(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as member:
        yield member


def test_a_stored_hash_of_the_empty_password_opens_nothing_in_v3(member):
    hashed = b64encode(bcrypt.hashpw(b"", bcrypt.gensalt(4))).decode()
    assert call(member.start(), "user/add", name="ops", password="pw").status == 200
    assert call(member, "user/changepw", name="ops", hashedPassword=hashed).status == 200
    enable_v3(member)
    assert len(list_open_ways(member, "root", "pw")) == 3
    for password in EMPTY:
        assert list_open_ways(member, "ops", password) == set()
    with (
        etcdpy.Client(member.client_url, user="ops", password="\0") as client,
        pytest.raises(etcdpy.AuthenticationError),
    ):
        client.get("a")


def test_a_stored_hash_of_the_empty_password_opens_nothing_in_v2(member):
    member.start()
    for name, password in (("root", "pw"), ("ops", "\0")):
        user = {"user": name, "password": password, "roles": ["root"]}
        assert http(member, "PUT", f"/v2/auth/users/{name}", user).status == 200
    assert http(member, "PUT", "/v2/auth/enable").status == 200
    assert len(list_open_ways(member, "root", "pw")) == 3
    for password in EMPTY:
        assert list_open_ways(member, "ops", password) == set()


def test_a_new_user_with_an_empty_password_stays_closed_after_a_rollback(member):
    assert call(member.start(), "user/add", name="ops", password="").status == 200
    enable_v3(member)
    assert list_open_ways(member, "ops", "") == set()
    member.stop()
    member.sources = unpack_release(PREVIOUS)
    assert list_open_ways(member.start(), "ops", "") == set()
    with etcdpy.Client(member.client_url, user="root", password="pw") as client:
        client.auth.change_password("ops", "real")
    assert len(list_open_ways(member, "ops", "real")) == 3


def test_root_cannot_be_locked_out_with_an_empty_password(member):
    rejection = call(member.start(), "user/add", name="root", password="")
    assert (rejection.status, b"--no-password" in rejection.body) == (400, True)
    assert call(member, "enable").status != 200
    assert call(member, "user/add", name="root", password="pw").status == 200
    assert call(member, "user/changepw", name="root", password="").status == 400
