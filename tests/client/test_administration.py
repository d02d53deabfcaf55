"""`client.members`, `client.auth` and `client.maintenance`."""

import hashlib
import subprocess

import pytest

import etcdpy
from etcdpy import Permission
from etcdpy.client.admin import snapshot
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.pb.messages.maintenance import SnapshotResponse
from tests.harness.cluster import Cluster, wait_until_reconfigurable
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.ports import free_port
from tests.harness.process import wait_until
from tests.http.server import ServerThread


def test_members_are_added_updated_and_removed(server, client):
    def members():
        wait_until_reconfigurable(server)
        return client.members

    (first,) = client.members.list()
    assert (first.name, first.client_urls) == (server.name, (server.client_url,))
    urls = [f"http://127.0.0.1:{free_port()}" for _ in range(2)]
    added = members().add(urls[0], learner=True)
    assert (added.name, added.peer_urls, added.is_learner) == ("", (urls[0],), True)
    with pytest.raises(etcdpy.RequestError, match="in sync with leader"):
        members().promote(added.id)
    with pytest.raises(etcdpy.AlreadyExistsError):
        members().update(added, first.peer_urls)
    members().update(first, [*first.peer_urls, urls[1]])
    updated = {one.id: one for one in client.members.list(serializable=True)}
    assert (updated[added.id], set(updated[first.id].peer_urls)) == (
        added,
        {*first.peer_urls, urls[1]},
    )
    members().update(first, first.peer_urls)
    members().remove(added)
    assert client.members.list() == [first]
    with pytest.raises(etcdpy.NotFoundError):
        members().remove(added)
    with pytest.raises(TypeError, match="int"):
        client.members.remove("8e9e05c52164694d")


def test_roles_have_permissions_on_keys_prefixes_and_ranges(client, prefix):
    auth = client.auth
    role = prefix
    auth.add_role(role)
    with pytest.raises(etcdpy.AlreadyExistsError):
        auth.add_role(role)
    auth.grant_permission(role, "read", "", prefix=True)
    auth.grant_permission(role, "read", "a")
    auth.grant_permission(role, "write", "b/", prefix=True)
    auth.grant_permission(role, "readwrite", "c", "d")
    auth.grant_permission(role, "read", b"e", "\0")
    assert auth.get_role(role).permissions == (
        Permission("read", b"\0", b"\0"),
        Permission("read", b"a", None),
        Permission("write", b"b/", b"b0"),
        Permission("readwrite", b"c", b"d"),
        Permission("read", b"e", b"\0"),
    )
    auth.revoke_permission(role, "b/", prefix=True)
    for permission in auth.get_role(role).permissions:
        auth.revoke_permission(role, permission.key, permission.end)
    assert auth.get_role(role) == etcdpy.Role(role, ())
    with pytest.raises(ValueError, match="access"):
        auth.grant_permission(role, "all", "a")
    with pytest.raises(ValueError, match="prefix"):
        auth.grant_permission(role, "read", "a", "b", prefix=True)
    assert role in auth.list_roles()
    auth.delete_role(role)
    with pytest.raises(etcdpy.NotFoundError):
        auth.get_role(role)


@pytest.mark.slow
@pytest.mark.etcd_since("3.5")
def test_users_get_the_access_of_their_roles(launch, connect, tmp_path):
    url = launch("--bcrypt-cost=4").start().client_url
    auth = connect(url).auth
    for name in ("root", "app"):
        auth.add_user(name, "secret")
        auth.add_role(name)
        auth.grant_role(name, name)
    auth.add_user("certificate", None)
    auth.grant_permission("app", "readwrite", "/app/", prefix=True)
    auth.change_password("app", "other")
    assert not auth.status().is_enabled
    auth.enable()
    root = connect(url, user="root", password="secret")
    app = connect(url, user="app", password="other")
    assert root.auth.status().is_enabled
    assert root.auth.get_user("app") == etcdpy.User("app", ("app",))
    with app.lock("/app/lock"):
        pass
    for denied in (app.lock("/lock").acquire, lambda: app.maintenance.snapshot(tmp_path / "db")):
        with pytest.raises(etcdpy.PermissionDeniedError):
            denied()
    root.auth.change_password("root", "secret")  # this invalidates the token
    assert root.maintenance.snapshot(tmp_path / "db", endpoint=url)
    root.auth.revoke_role("app", "app")
    with pytest.raises(etcdpy.PermissionDeniedError):
        app.get("/app/a")
    root.auth.delete_user("app")
    root.auth.disable()
    assert auth.list_users() == ["certificate", "root"]


def test_status_hash_and_defragment(server, client, prefix):
    maintenance = client.maintenance
    revision = client.put(prefix, "").revision
    status = maintenance.status(endpoint=server.client_url)
    assert (status.member_id, status.revision) == (client.members.list()[0].id, revision)
    assert status.is_leader
    assert status.db_size > 0
    before = maintenance.hash_kv()
    later = client.put(prefix, "").revision
    assert (
        maintenance.hash_kv(revision=revision)
        == before
        == etcdpy.HashResult(before.hash, revision, None)
    )
    assert maintenance.hash_kv().hash != before.hash
    with pytest.raises(etcdpy.FutureRevisionError):
        maintenance.hash_kv(revision=later + 1)
    maintenance.defragment()
    assert maintenance.alarms() == maintenance.disarm() == []


@pytest.mark.soak
def test_an_alarm_is_listed_and_disarmed(launch, connect):
    client = connect(launch("--quota-backend-bytes=200000").start().client_url)
    alarm = etcdpy.Alarm(client.maintenance.status().member_id, "NOSPACE")
    for which in (None, alarm):
        with pytest.raises(etcdpy.NoSpaceError):
            client.put("a", "x" * 300_000)
        wait_until(client.maintenance.alarms, DEADLINE_S, "the alarm")
        assert client.maintenance.alarms() == client.maintenance.disarm(which) == [alarm]
        assert client.maintenance.alarms() == []


def test_a_snapshot_replaces_the_file_and_ends_with_its_hash(client, prefix, tmp_path):
    path = tmp_path / "backup.db"
    path.write_text("old")
    client.put(prefix, "x" * 100_000)
    assert client.maintenance.snapshot(path) == len(data := path.read_bytes())
    assert hashlib.sha256(data[:-32]).digest() == data[-32:]
    assert prefix.encode() in data
    assert (list(tmp_path.iterdir()), path.stat().st_mode & 0o777) == ([path], 0o600)
    with pytest.raises(ValueError, match="regular file"):
        client.maintenance.snapshot(tmp_path)
    with pytest.raises(FileNotFoundError):
        client.maintenance.snapshot(tmp_path / "missing" / "backup.db")


@pytest.mark.live
@pytest.mark.needs("etcdutl")
def test_the_real_etcdutl_restores_a_snapshot(client, tmp_path):
    etcdutl = find_original("etcdutl")
    client.maintenance.snapshot(str(tmp_path / "db"))
    subprocess.run(
        [etcdutl, "snapshot", "restore", "db", "--data-dir=restored"], cwd=tmp_path, check=True
    )


@pytest.mark.parametrize(("is_aborted", "text"), [(False, "SHA-256"), (True, "disk failure")])
def test_a_damaged_snapshot_keeps_the_old_file(connect, tmp_path, is_aborted, text):
    class Damaged(Method):
        def on_message(self, call, message):
            call.send(SnapshotResponse(blob=bytes(544)).encode())
            if is_aborted:
                raise RpcError(13, "disk failure")
            call.finish()

    path = tmp_path / "backup.db"
    path.write_text("old")
    config = GrpcConfig({snapshot._PATH.encode(): Damaged()})
    with ServerThread(grpc=config) as fake, pytest.raises(etcdpy.RequestError, match=text):
        connect(f"127.0.0.1:{fake.port}").maintenance.snapshot(path)
    assert (list(tmp_path.iterdir()), path.read_text()) == ([path], "old")


@pytest.mark.soak
def test_move_leader_finds_the_leader_and_a_learner_is_promoted(kind, connect, tmp_path):
    with Cluster(kind, tmp_path, 2, "--strict-reconfig-check=false") as cluster:
        leader = cluster.start().leader()
        (follower,) = cluster.followers()
        client = connect([follower.client_url, leader.client_url])
        target = client.maintenance.status(endpoint=follower.client_url).member_id
        with pytest.raises(etcdpy.RequestError, match="is not the leader"):
            connect(follower.client_url).maintenance.move_leader(target)
        client.maintenance.move_leader(target)
        assert client.maintenance.status(endpoint=follower.client_url).is_leader

        new = cluster.prepare()
        learner = client.members.add(new.advertised_peer_url, learner=True)
        cluster.configure_join(new)
        new.launch()

        def is_promoted():
            try:
                client.members.promote(learner)
            except etcdpy.RequestError as error:
                assert "in sync with leader" in str(error)  # noqa: PT017 - it may also succeed
                return False
            return True

        wait_until(is_promoted, DEADLINE_S, "the promotion")
        assert [one.is_learner for one in client.members.list()] == [False] * 3
