"""etcdutl's `hashkv`, `check v2store`, `migrate` and `--timeout`, and the flags of its backups.

Source: spec/v3/etcdctl3.md sections 12 and 15.
"""

import fcntl
import json
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from etcdpy.base.bolt.writer import measure, pages_of
from etcdpy.cli.etcdctl import etcdutl as utl
from etcdpy.cli.etcdctl.commands.storage import file_lock
from etcdpy.cli.etcdctl.v2 import etcdctl as v2
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.storage import Storage
from tests.cli.etcdctl.cluster import KINDS, LEAVES_SOCKETS, Etcdctl, started
from tests.cli.etcdctl.in_process import run
from tests.harness.deadlines import DEADLINE_S
from tests.harness.etcdutl import CLEAN, etcdutl
from tests.harness.originals import find_original
from tests.harness.process import Kind, Member, wait_until

pytestmark = LEAVES_SOCKETS

CUSTOM = "Error: detected custom content in v2store\n"


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.fixture(scope="module", params=KINDS)
def ctl(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Etcdctl]:
    yield from started(request.param, tmp_path_factory)


@pytest.fixture
def database(tmp_path: Path) -> Path:
    """An empty database of etcd 3.6."""
    path = tmp_path / "db"
    buckets = {b"key": list, b"meta": lambda: [[(b"storageVersion", b"3.6.0")]]}
    steps = measure(buckets)
    try:
        while True:
            next(steps)
    except StopIteration as measured:
        path.write_bytes(b"".join(pages_of(buckets, measured.value)))
    return path


@pytest.fixture
def data_dir(database: Path, tmp_path: Path) -> Path:
    path = tmp_path / "data"
    assert etcdutl("snapshot", "restore", database, "--skip-hash-check", "--data-dir", path)[0] == 0
    return path


def test_the_hash_of_a_snapshot_is_the_hash_of_its_server(ctl: Etcdctl, tmp_path: Path) -> None:
    lease = ctl("lease", "grant", "600").split()[1]
    file = tmp_path / "db"
    for args in ("put a 1", "put b 1", "put a 2", "del b", f"put c 1 --lease={lease}", "del a"):
        ctl(*args.split())
    for compacted in (-1, 5):
        if compacted > 0:
            ctl("compaction", "--physical", str(compacted))
        ctl("snapshot", "save", str(file))
        for requested, hashed in ((0, 7), (6, 6)):
            checksum = ctl("endpoint", "hashkv", f"--rev={requested}").split()[-1]
            shown = f"{checksum}, {hashed}, {compacted}\n"
            assert etcdutl("hashkv", file, "--rev", requested) == (0, shown, "")
    found = json.loads(etcdutl("hashkv", file, "--rev=6", "-w", "json")[1])
    assert found == {"hash": int(checksum), "hashRevision": 6, "compactRevision": 5}
    assert '"Hash revision" : 7\n' in etcdutl("hashkv", file, "-w", "fields")[1]
    assert "| COMPACT REVISION |" in etcdutl("hashkv", file, "-w", "table")[1]
    for requested, reason in ((4, "has been compacted"), (8, "is a future revision")):
        error = f"Error: mvcc: required revision {reason}\n"
        assert etcdutl("hashkv", file, "--rev", requested) == (1, "", error)


def test_hashkv_names_what_is_wrong_with_its_input(database: Path, tmp_path: Path) -> None:
    assert etcdutl("hashkv")[0] == etcdutl("hashkv", database, "--rev=-1")[0] == 128
    assert "no such file or directory" in etcdutl("hashkv", tmp_path / "none")[2]
    database.write_bytes(b"text")
    assert etcdutl("hashkv", database) == (1, "", f"Error: {database}: not an etcd database\n")


def test_the_storage_version_is_in_json_and_fields_but_adds_no_column(database: Path) -> None:
    args = ("snapshot", "status", database)
    assert json.loads(etcdutl(*args, "--write-out", "json")[1])["version"] == "3.6.0"
    assert etcdutl(*args, "-w", "fields")[1].endswith('"Version" : 3.6.0\n')
    assert etcdutl(*args)[1].count(", ") == 3


@pytest.mark.parametrize(
    ("flags", "name"),
    [
        ("", "default"),
        ("--name m1", "m1"),
        (
            "--name m1 --initial-cluster m1=http://127.0.0.1:1,m2=http://127.0.0.1:2"
            " --initial-advertise-peer-urls http://127.0.0.1:1",
            "m1",
        ),
    ],
)
def test_a_restore_names_the_data_directory_after_the_member(
    flags: str, name: str, database: Path, tmp_path: Path
) -> None:
    args = ["snapshot", "restore", "db", "--skip-hash-check", *flags.split()]
    assert run(args, {}, b"", str(tmp_path), utl.main)[0] == 0
    assert etcdutl("check", "v2store", "--data-dir", tmp_path / f"{name}.etcd") == CLEAN


def test_a_restore_with_its_own_peer_url_needs_the_initial_cluster(
    database: Path, tmp_path: Path
) -> None:
    """Otherwise each member would become a cluster of its own."""
    args = ["snapshot", "restore", "db", "--skip-hash-check", "--name=m1"]
    args.append("--initial-advertise-peer-urls=http://127.0.0.1:1")
    code, _, err = run(args, {}, b"", str(tmp_path), utl.main)
    assert (code, b"initial cluster" in err, list(tmp_path.iterdir())) == (1, True, [database])


def test_a_command_can_be_abbreviated(database: Path) -> None:
    assert etcdutl("snap", "stat", database) == etcdutl("snapshot", "status", database)
    assert etcdutl("c")[0] == 1  # `check` or `completion`


def test_check_v2store_reads_the_snapshot_and_the_log_after_it(tmp_path: Path) -> None:
    log = tmp_path / "log"
    with Member(Kind.ETCDPY, tmp_path, "--wal-dir", str(log), "--snapshot-count=20") as member:
        args = ("check", "v2store", "--data-dir", member.data_dir, "--wal-dir", log)
        Etcdctl(member.start())("put", "v3", "does not count")
        node = member.request("PUT", "/v2/keys/gone", {"value": "1"}).json()["node"]
        member.request("DELETE", f"/v2/keys/gone?prevIndex={node['modifiedIndex']}")
        member.kill()
        before = contents(tmp_path)
        assert etcdutl(*args) == CLEAN
        assert contents(tmp_path) == before

        member.start().request("PUT", "/v2/keys/_hidden/key", {"value": "1"})
        for _ in range(25):
            Etcdctl(member)("put", "v3", "does not count")
        wait_until(
            lambda: any(member.data_dir.glob("member/snapshots/*.snapshot")),
            DEADLINE_S,
            "a snapshot",
        )
        member.stop()
        assert etcdutl(*args) == (1, "", f"{CUSTOM}It holds v2 keys.\n")

        member.start().request("DELETE", "/v2/keys/_hidden?recursive=true")
        flags = ["--endpoints", member.client_url]
        assert run([*flags, "role", "add", "last"], {}, b"", "/", main=v2.main)[0] == 0
        member.kill()  # no later entry has recorded that the last one is committed
        assert etcdutl(*args) == (1, "", f"{CUSTOM}It holds v2 roles.\n")


@pytest.mark.live
@pytest.mark.needs("etcdutl")
@pytest.mark.parametrize("has_key", [False, True])
@pytest.mark.soak
def test_check_v2store_prints_the_same_as_the_real_etcdutl(tmp_path: Path, has_key: bool) -> None:
    with Member(Kind.ETCD, tmp_path, "--snapshot-count=1") as member:
        member.start()
        for _ in range(4 * has_key):
            member.request("PUT", "/v2/keys/a", {"value": "1"})
        member.stop()
    args = ["check", "v2store", "--data-dir", str(member.data_dir)]
    real = subprocess.run(
        [find_original("etcdutl"), *args], capture_output=True, text=True, check=False
    )
    assert (real.returncode, real.stdout) == ((1, "") if has_key else CLEAN[:2])
    assert real.stderr.endswith(CUSTOM) == has_key
    assert "use the etcdutl that comes with etcd" in etcdutl(*args)[2]


def test_a_restored_directory_has_no_v2_content(data_dir: Path) -> None:
    assert etcdutl("check", "v2store", "--data-dir", data_dir) == CLEAN
    assert 'required flag(s) "data-dir" not set' in etcdutl("check", "v2store")[2]


def test_migrate_explains_that_it_does_not_apply_and_changes_nothing(data_dir: Path) -> None:
    before = contents(data_dir)
    args = ("migrate", "--data-dir", data_dir)
    code, _, err = etcdutl(*args, "--target-version", "3.5", "--force")
    assert code == 1
    assert f"migrate does not apply to {data_dir}, even with --force" in err
    assert "To move to etcd 3.5, run `etcdctl snapshot save`" in err
    assert contents(data_dir) == before
    assert etcdutl(*args, "--target-version=3.5.0")[0] == 128
    assert 'required flag(s) "data-dir", "target-version" not set' in etcdutl("migrate")[2]


class Clock:
    """Virtual time for `locking`; `release` is called once `release_s` has passed."""

    def __init__(self, release_s: float, release: object) -> None:
        self.now_s = 0.0
        self._release_s = release_s
        self._release = release

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.now_s += seconds
        if self.now_s >= self._release_s:
            self._release()


@pytest.mark.parametrize(
    ("command", "flags", "release_s", "code", "waited_s"),
    [
        ("defrag", "", 11, 1, 10),
        ("backup", "--timeout 2s", 1, 0, 1),
        ("check v2store", "--timeout 0", 20, 0, 20),
        ("hashkv", "--timeout 2s", 3, 1, 2),
        ("snapshot status", "", 9, 0, 9),
    ],
)
def test_a_lock_is_awaited_until_the_timeout(
    command: str, data_dir: Path, *, flags: str, release_s: int, code: int, waited_s: int
) -> None:
    database = data_dir.with_name("db")
    if command in ("hashkv", "snapshot status"):
        holder = database.open("rb")
        args = [database]
        fcntl.flock(holder, fcntl.LOCK_EX)  # as a running etcd does
    else:
        holder = DataDir.open(OsFiles(), str(data_dir))
        args = ["--data-dir", data_dir]
        args += ["--backup-dir", data_dir.with_name("copy")] if command == "backup" else []
    with patch.object(file_lock, "time", Clock(release_s, holder.close)) as clock:
        found, _, err = etcdutl(*command.split(), *args, *flags.split())
    if code:
        holder.close()
    assert (found, round(clock.now_s), "lock" in err) == (code, waited_s, bool(code))


@pytest.mark.parametrize("main", [utl.main, v2.main])
def test_a_backup_puts_its_files_where_the_flags_say(main: object, data_dir: Path) -> None:
    first, log, second = (str(data_dir.with_name(name)) for name in ("first", "log", "second"))
    args = ["backup", "--data-dir", str(data_dir), "--backup-dir", first, "--backup-wal-dir", log]
    assert run([*args, "--with-v3"], {}, b"", "/", main=main) == (0, b"", b"")
    args = ["backup", "--data-dir", first, "--wal-dir", log, "--backup-dir", second]
    code, _, err = run([*args, "--with-v3=false"], {}, b"", "/", main=main)
    assert (code, err.startswith(b"Warning: --with-v3=false has no effect")) == (0, True)
    (copy,), (original,) = (Path(top).glob("member/log/*.segment") for top in (second, data_dir))
    assert copy.read_bytes() == original.read_bytes()


def test_a_restore_creates_the_cluster_that_its_flags_describe(database: Path) -> None:
    def restore(name: str, *flags: str) -> tuple[int, bytes]:
        """Return the exit code, and the member and cluster ids that the directory has."""
        path = database.with_name(name)
        args = ("snapshot", "restore", database, "--skip-hash-check", "--data-dir", path)
        if code := etcdutl(*args, *flags)[0]:
            return code, b""
        data_dir = DataDir.open(OsFiles(), str(path))
        with closing(data_dir), closing((found := Storage.recover(data_dir)).storage):
            return code, found.metadata

    assert restore("a") == restore("b") != restore("c", "--initial-cluster-token=other")
    cluster = "--initial-cluster=default=http://127.0.0.1:1"
    assert restore("d", cluster)[0] == 1
    assert restore("e", cluster, "--initial-advertise-peer-urls=http://127.0.0.1:1")[0] == 0


def test_help_shows_the_flags_of_a_command() -> None:
    code, out, _ = etcdutl("hashkv", "--help")
    assert (code, "--rev" in out, "--timeout duration" in out) == (0, True, True)


@pytest.mark.parametrize("shell", ["bash", "fish", "powershell", "zsh"])
def test_completion_leaves_descriptions_out(shell: str) -> None:
    summary = "Copy the data directory"
    assert (summary in etcdutl("completion", shell)[1]) == (shell == "fish")
    code, script, _ = etcdutl("completion", shell, "--no-descriptions")
    assert (code, "hashkv" in script, summary in script) == (0, True, False)


def test_a_memory_map_size_only_warns(database: Path, tmp_path: Path) -> None:
    args = ("snapshot", "restore", database, "--skip-hash-check", "--data-dir", tmp_path / "d")
    code, _, err = etcdutl(*args, "--initial-memory-map-size=1024")
    assert (code, err.startswith("Warning: --initial-memory-map-size has no effect")) == (0, True)


@pytest.mark.parametrize("flags", ["--bump-revision=-1", f"--bump-revision={2**63 - 1}"])
def test_a_bump_out_of_range_is_rejected(database: Path, tmp_path: Path, flags: str) -> None:
    args = ("snapshot", "restore", database, "--skip-hash-check", "--data-dir", tmp_path / "d")
    code, _, err = etcdutl(*args, flags, f"--mark-compacted={'=-' not in flags}")
    assert (code, "--bump-revision must be from 0 to" in err) == (1, True)
    assert not (tmp_path / "d").exists()
