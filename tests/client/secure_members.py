"""Fixtures for members with TLS and authentication."""

import pytest

import etcdpy
from etcdpy.pb.messages import auth
from tests.harness.secure import Files, SecureMember


def call(client, method, message):
    """Send an Auth request, independently of `client.auth`."""
    result = client._caller.pool.call(f"/etcdserverpb.Auth/{method}", message.encode())
    assert result.status.is_ok, result


def enable_auth(url, **options):
    """Add root, and a user `guest` without permissions. Each password is "secret"."""
    with etcdpy.Client(url, **options) as client:
        for name in ("root", "guest"):
            call(client, "UserAdd", auth.AuthUserAddRequest(name=name, password="secret"))
        call(client, "RoleAdd", auth.AuthRoleAddRequest(name="root"))
        call(client, "UserGrantRole", auth.AuthUserGrantRoleRequest(user="root", role="root"))
        call(client, "AuthEnable", auth.Message())


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return Files.make(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def mutual(files):
    pair = files.client
    return {"ca_file": files.authority.path, "cert_file": pair.cert, "key_file": pair.key}


@pytest.fixture(scope="module")
def secure(kind, files, mutual, tmp_path_factory):
    """A member that requires a client certificate and a user."""
    directory = tmp_path_factory.mktemp("secure")
    flags = [*files.flags(), "--bcrypt-cost=4"]
    with SecureMember(kind, directory, *flags, tls=files.context()) as member:
        enable_auth(member.start().client_url, **mutual)
        yield member
