"""`snapshot save` includes the v2 store for those who may read it, in a file that etcd accepts."""

import json
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import etcd as python_etcd
import pytest

from etcdpy import Client
from tests.harness.auth_requests import FAST_HASHES, basic, etcdctl, http, succeed
from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original, preferring, version_of
from tests.harness.process import Kind, Member, wait_until
from tests.harness.saved_v2 import read_saved_v2
from tests.harness.secure import Files, SecureMember

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

V3_ROOT = "--user=root:three"
OMITTED = "Warning: the snapshot does not contain the keys and users of the v2 API, because"


@pytest.fixture(scope="module")
def source(tmp_path_factory) -> Iterator[Member]:
    """A member with data and authentication in both APIs. The tests do not write to it."""
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("source"), *FAST_HASHES) as member:
        member.start()
        lease = succeed(member, "lease", "grant", "9000").split()[1]
        for arguments in (
            *("put a 1", "put b 2", "put a 3", "del b", "compaction 3", f"put c 4 --lease={lease}"),
            *("role add reader", "role grant-permission reader read a", "user add root:three"),
        ):
            succeed(member, *arguments.split())
        for query in ("d/k?value=v", "d/_hidden?value=h", "brief?value=t&ttl=9000", "e?dir=true"):
            assert member.request("PUT", f"/v2/keys/{query}").status == 201
        assert member.request("POST", "/v2/keys/queue", {"value": "x" * 300_000}).status == 201
        for arguments in ("user add root:two", "user add bob:bob", "auth enable"):
            succeed(member, *arguments.split(), api="2")
        succeed(member, "--user=root:two", "auth", "enable")
        yield member


@pytest.fixture(scope="module")
def backup(source, tmp_path_factory) -> Path:
    path = tmp_path_factory.mktemp("backup") / "backup.db"
    outcome = etcdctl(source, V3_ROOT, "snapshot", "save", path, "--v2-user=root:two")
    assert outcome == (0, f"Snapshot saved at {path}\n", "")
    return path


def file_in(body: bytes) -> bytes:
    return b"".join(b64decode(json.loads(line)["result"]["blob"]) for line in body.splitlines())


def restore_arguments(member: Member, path: Path) -> list[str]:
    return [
        *("snapshot", "restore", str(path), f"--data-dir={member.data_dir}"),
        *(f"--name={member.name}", f"--initial-cluster={member.initial_cluster}"),
        f"--initial-advertise-peer-urls={member.peer_url}",
    ]


def restore(member: Member, path: Path, *flags: str) -> str:
    code, _, log = etcdctl(member, *restore_arguments(member, path), *flags)
    assert code == 0, log
    return log


def v3_state(member: Member) -> list[object]:
    def show(arguments: str) -> object:
        return json.loads(succeed(member, V3_ROOT, "-w=json", *arguments.split()))

    history = [show(f"get a z --rev={revision}")["kvs"] for revision in range(3, 7)]
    (lease,) = show("lease list")["leases"]
    granted = show(f"lease timetolive {lease['id']:x} --keys")
    return [
        *(history, show("get a")["header"]["revision"], etcdctl(member, "get", "a")[0]),
        *(lease, granted["granted-ttl"], granted["keys"], show("role get reader")["perm"]),
        *(show("user list")["users"], show("endpoint hashkv")[0]["HashKV"]["hash"]),
    ]


def v2_state(member: Member) -> list[object]:
    def get(path: str, login: str = "root:two") -> object:
        response = http(member, "GET", f"/v2/{path}", authorization=basic(login))
        hook = lambda node: {**node, "ttl": None, "index": None}  # noqa: E731
        return response.status, json.loads(response.body, object_hook=hook)

    paths = "keys/?recursive=true&sorted=true", "keys/d/_hidden"
    return [*map(get, (*paths, "auth/users", "auth/roles")), get("auth/users", "bob:bob")]


def test_a_restore_brings_back_both_apis(source, backup, tmp_path):
    with Member(Kind.ETCDPY, tmp_path) as restored:
        log = restore(restored, backup, "--bump-revision=0")
        assert "I | snapshot: the snapshot has 7 v2 keys and directories" in log
        restored.start()
        assert (v2_state(restored), v3_state(restored)) == (v2_state(source), v3_state(source))
        listing = "GET", "/v2/keys/", None, basic("root:two")
        assert http(restored, *listing).index > http(source, *listing).index
        (listed,) = restored.request("GET", "/v2/members").json()["members"]
        assert listed["peerURLs"] == [restored.peer_url]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("has_v2_data", "bump"), [(True, 0), (False, 0), (True, 1), (True, 5 * 10**9)]
)
def test_a_restore_raises_the_v2_index_so_that_an_old_watcher_reloads(tmp_path, has_v2_data, bump):
    path = tmp_path / "backup.db"
    with Member(Kind.ETCDPY, tmp_path / "first") as first:
        first.start()
        if has_v2_data:
            first.request("PUT", "/v2/keys/k?value=saved")
        succeed(first, "snapshot", "save", path)
        seen = [first.request("PUT", "/v2/keys/k?value=lost").index for _ in range(9)][-1]
    with Member(Kind.ETCDPY, tmp_path / "second") as restored:
        flags = (f"--bump-revision={bump}", "--mark-compacted") if bump else ()
        assert etcdctl(restored, *restore_arguments(restored, path), *flags)[0] == 0
        restored.start()
        index = restored.request("PUT", "/v2/keys/new?value=1").index
        assert index > max(seen, bump)
        for key in ("k", "new", "quiet"):
            response = restored.request("GET", f"/v2/keys/{key}?wait=true&waitIndex={seen + 1}")
            assert response.json()["errorCode"] == 401
        assert restored.request("GET", f"/v2/keys/new?wait=true&waitIndex={index}").status == 200
        assert restored.request("GET", "/v2/keys/k").status == (200 if has_v2_data else 404)


@pytest.mark.parametrize("is_released_early", [False, True])
def test_python_etcd_gets_a_lock_that_was_held_in_the_snapshot(tmp_path, is_released_early):
    class Waiter(python_etcd.Client):
        def watch(self, *args, **options):
            if is_released_early:  # between the waiter's listing and its watch
                holder.release()
            try:
                return super().watch(*args, **options)
            except python_etcd.EtcdException as error:
                raise AssertionError("the lock would repeat this watch forever") from error

    def is_waiting():
        return acquired.done() or restored.request("GET", "/v2/stats/store").json()["watchers"]

    path = tmp_path / "backup.db"
    with Member(Kind.ETCDPY, tmp_path / "first") as first:
        holder = python_etcd.Lock(python_etcd.Client(port=first.start().client_port), "job")
        assert holder.acquire(lock_ttl=9000)
        first.request("PUT", "/v2/keys/other?value=1")
        succeed(first, "snapshot", "save", path)
    with ThreadPoolExecutor(1) as pool, Member(Kind.ETCDPY, tmp_path / "second") as restored:
        restore(restored, path)
        holder.client = python_etcd.Client(port=restored.start().client_port)
        acquired = pool.submit(python_etcd.Lock(Waiter(port=restored.client_port), "job").acquire)
        if not is_released_early:
            wait_until(is_waiting, DEADLINE_S, "the waiter's watch")
            assert not acquired.done(), acquired.result()
            holder.release()
        assert acquired.result(DEADLINE_S)


@pytest.mark.slow
@pytest.mark.parametrize("line", ["3.4", "3.5"])
def test_etcd_serves_a_backup_and_it_comes_back_equal(source, backup, tmp_path, line):
    def run(program: str, *arguments: object) -> str:
        return subprocess.check_output(
            [program, *map(str, arguments)], env={}, text=True, timeout=DEADLINE_S
        )

    again = tmp_path / "again.db"
    with preferring(line), Member(Kind.ETCD, tmp_path / "etcd") as etcd:
        ctl = find_original("etcdctl")
        if not ctl or not version_of(ctl).startswith(line):
            pytest.skip(f"etcd {line} is not on PATH")
        utl = ctl if line == "3.4" else find_original("etcdutl")
        status = "snapshot", "status", backup, "-w=json"
        assert json.loads(run(utl, *status)) == json.loads(succeed(source, *status))
        run(utl, *restore_arguments(etcd, backup))
        assert v3_state(etcd.start()) == v3_state(source)
        run(ctl, f"--endpoints={etcd.client_url}", V3_ROOT, "defrag")
        run(ctl, f"--endpoints={etcd.client_url}", V3_ROOT, "snapshot", "save", again)
    with Member(Kind.ETCDPY, tmp_path / "back") as back:
        assert "the v2 keys and users are older than the v3 data" in restore(
            back, again, "--bump-revision=0"
        )
        back.start()
        assert (v2_state(back), v3_state(back)) == (v2_state(source), v3_state(source))


def test_the_gateway_takes_the_credentials_of_both_apis(source, tmp_path):
    login = {"name": "root", "password": "three"}
    token = http(source, "POST", "/v3/auth/authenticate", login).json()["token"]
    headers = {"Authorization": token, "Grpc-Metadata-V2-Authorization": basic("root:two")}
    with source.connect() as connection:
        response = connection.request("POST", "/v3/maintenance/snapshot", "{}", headers)
    (tmp_path / "backup.db").write_bytes(file_in(response.body))
    assert not read_saved_v2(tmp_path / "backup.db").is_omitted


def test_v3s_root_does_not_get_the_v2_data_and_is_warned(source, tmp_path):
    path = tmp_path / "backup.db"
    code, _, err = etcdctl(source, V3_ROOT, "snapshot", "save", path, "--allow-missing-v2")
    assert code == 0
    assert err.startswith(OMITTED)
    assert b"_hidden" not in path.read_bytes()
    source.wait_for_log("the snapshot omits the v2 keys and users")
    log = restore(Member(Kind.ETCDPY, tmp_path), path)
    assert "W | snapshot: the snapshot lacks the v2 keys and users" in log


def test_v2s_root_does_not_get_the_v3_data(source, tmp_path):
    code, _, err = etcdctl(source, "snapshot", "save", tmp_path / "backup.db", "--v2-user=root:two")
    assert code != 0
    assert "user name is empty" in err


def test_each_client_can_pass_v2s_credentials(tmp_path, caplog):
    path = tmp_path / "backup.db"
    with Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as member:
        succeed(member.start(), "snapshot", "save", path)
        assert read_saved_v2(path) is None
        for arguments in ("user add root:two", "auth enable"):
            succeed(member, *arguments.split(), api="2")
        assert etcdctl(member, "snapshot", "save", path)[0] != 0
        assert etcdctl(member, "--user=root:two", "snapshot", "save", path)[::2] == (0, "")
        assert not read_saved_v2(path).is_omitted
        path.unlink()
        with Client(member.client_url, user="root", password="two") as client:
            client.maintenance.snapshot(path)
        assert "v2's root user" not in caplog.text
        assert not read_saved_v2(path).is_omitted
        response = http(member, "POST", "/v3/maintenance/snapshot", {}, basic("root:two"))
        path.write_bytes(file_in(response.body))
        assert not read_saved_v2(path).is_omitted


def test_a_client_certificate_identifies_v2s_root(tmp_path):
    files = Files.make(tmp_path)
    path = tmp_path / "backup.db"
    pairs = {name: files.authority.issue(name, name) for name in ("root", "bob")}
    tls = client_context(files.authority, pairs["root"])
    with SecureMember(Kind.ETCDPY, tmp_path, *files.flags(), *FAST_HASHES, tls=tls) as member:
        user = {"user": "root", "password": "two"}
        assert http(member.start(), "PUT", "/v2/auth/users/root", user).status == 201
        assert http(member, "PUT", "/v2/auth/enable").status == 200
        for name, pair in pairs.items():
            flags = f"--cacert={files.authority.path}", f"--cert={pair.cert}", f"--key={pair.key}"
            code, _, _ = etcdctl(member, *flags, "snapshot", "save", path)
            assert (code == 0) == (name == "root")
        assert not read_saved_v2(path).is_omitted
