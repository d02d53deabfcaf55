"""`etcdpy restore` and `etcdpy backup list` as processes, and the members that they restore."""

import io
import json
import re
import time
from collections.abc import Sequence
from contextlib import redirect_stdout
from pathlib import Path

import pytest

from etcdpy.cli.common import command
from etcdpy.cli.restore import list_command
from etcdpy.cli.restore.continuous_command import COMMAND
from etcdpy.server.backup.envelope import read_key_file
from etcdpy.server.restore.continuous.times import format_time
from etcdpy.server.restore.continuous.verification import verify_backup
from tests.harness.auth_requests import basic, http
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, ServerError, wait_until
from tests.harness.restore_commands import etcdctl, etcdpy
from tests.server.restore.continuous.backups import (
    DAY_MS,
    FIRST,
    SECOND,
    START_MS,
    add_timeline,
    damage,
    paths_in,
    usual_source,
)

BUMPED = 2 * 10**9

# etcdctl leaves its connections to the end of its process, which is the test's process here.
pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning")


def restore(member: Member, url: Path, *flags: str) -> Sequence[str]:
    """Restore with the member's own command line; return the flags for the other members."""
    own = member.arguments()[len(Kind.ETCDPY.command()) :]
    code, output, errors = etcdpy(member.directory, "restore", url, *own, *flags)
    assert code == 0, errors
    return output.splitlines()[-1].split()


def listing(url: Path, *flags: str) -> str:
    with redirect_stdout(io.StringIO()) as output:
        args = ["backup", "list", str(url), *flags]
        assert command.run(list_command.COMMAND, args, pytest.fail) == 0
    return output.getvalue()


def hash_of(member: Member) -> int:
    (found,) = json.loads(etcdctl(member, "endpoint", "hashkv", "-w", "json"))
    return found["HashKV"]["hash"]


@pytest.mark.slow
def test_the_listing_shows_ranges_gaps_size_and_encryption(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("k" * 32)
    key = read_key_file(str(tmp_path / "key"))
    url = tmp_path / "backup"
    revisions = usual_source(url).revisions
    paths_in(url, "log")[2].unlink()
    add_timeline(url, START_MS + DAY_MS, 3, key)
    code, output, _ = etcdpy(tmp_path, "backup", "list", "backup")
    rows = [re.split(r"  +", re.sub(r"[\d.]+ k?B", "N B", line)) for line in output.splitlines()]

    def span(first: int, last: int) -> list[str]:
        times = [f"2026-03-01T00:00:{index}Z" for index in (first, last)]
        return [*times, f"{revisions[first]}-{revisions[last]}"]

    assert code == 0
    assert rows[:4] == [
        ["TIMELINE", "STATE", "FROM", "TO", "REVISIONS", "SIZE", "ENCRYPTION"],
        [FIRST, "restorable", *span(10, 20), "N B", "none"],
        [FIRST, "gap", *span(20, 30)],
        [FIRST, "restorable", *span(30, 50)],
    ]
    assert [(row[0], row[-1]) for row in rows[4:]] == [(SECOND, f"key {key.id.hex()}")]

    first, second = json.loads(listing(url, "-w", "json"))["timelines"]
    files = [path for path in (url / FIRST).rglob("*") if path.is_file()]
    assert first["sizeBytes"] == sum(path.stat().st_size for path in files)
    assert [(one["from"]["index"], one["to"]["index"]) for one in first["gaps"]] == [(20, 30)]
    assert (first["encrypted"], second["encrypted"], second["keyId"]) == (False, True, key.id.hex())
    assert second["ranges"][0]["to"] == {"time": "2026-03-02T00:00:04Z", "revision": 5, "index": 4}


def test_a_damaged_object_does_not_stop_the_listing(tmp_path: Path) -> None:
    usual_source(tmp_path)
    for path in (*paths_in(tmp_path, "checkpoints"), *paths_in(tmp_path, "log")):
        damage(path)
    assert listing(tmp_path).split()[-1] == "unknown"


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        (["--to-time", "soon"], "expected a time such as"),
        (["--to-revision", "0"], "expected a number from 1"),
        (["--timeline", ""], "expected an ID"),
        (["--to-revision", "5", "--to-time", "1h ago"], "cannot be used together"),
    ],
)
def test_wrong_flags_are_usage_errors(
    flags: list[str], text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code = command.run(COMMAND, ["restore", "backup", *flags], pytest.fail)
    assert (code, text in capsys.readouterr().err) == (2, True)


@pytest.mark.soak
def test_a_failed_restore_starts_nothing_and_is_repeated_with_the_key(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("k" * 32)
    source = usual_source(tmp_path / "backup", key=read_key_file(str(tmp_path / "key")))
    with Member(Kind.ETCDPY, tmp_path) as member:
        args = ["restore", "backup", "--data-dir", member.data_dir]
        code, _, errors = etcdpy(tmp_path, *args)
        assert (code, "pass --backup-key-file" in errors) == (1, True)
        with pytest.raises(ServerError, match=r"(?s)exited with 1.*is incomplete"):
            member.start()
        args += ["--to-time", "2026-03-01 00:00:41.5Z"]
        code, output, _ = etcdpy(tmp_path, *args, ETCD_BACKUP_KEY_FILE="key")
        assert code == 0
        assert f"Restored revision {source.revisions[41]} at 2026-03-01T00:00:41Z" in output
        assert output.endswith(f"  --timeline {FIRST} --to-index 41 --new-revision {BUMPED}\n")
        assert "not empty" in etcdpy(tmp_path, *args)[2]


@pytest.mark.soak
def test_members_restored_while_the_backup_grows_form_one_cluster(tmp_path: Path) -> None:
    url = tmp_path / "backup"
    source = usual_source(url)
    source.put(b"last", b"x" * 1000)
    source.ship()
    with Cluster(Kind.ETCDPY, tmp_path, 2) as cluster:
        first, second = cluster.members
        first.peers = second.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
        flags = restore(first, url)
        source.checkpoint()
        source.put(b"last", b"too late")
        source.ship()
        assert restore(second, url, *flags) == flags
        cluster.start()
        assert hash_of(first) == hash_of(second)
        found = json.loads(etcdctl(second, "get", "last", "-w", "json"))
        assert found["header"]["revision"] == BUMPED
        assert found["kvs"][0]["mod_revision"] == source.revisions[51]
        assert "has been compacted" in etcdctl(
            first, "watch", "last", "--rev", source.revisions[51]
        )
        response = first.request("GET", "/v2/keys/0?wait=true&waitIndex=1000")
        assert (response.json()["errorCode"], response.index > BUMPED) == (401, True)

        etcdctl(first, "put", "new", "1")
        third = cluster.add().start()
        first.kill()
        first.start()
        for member in cluster.members:
            assert etcdctl(member, "get", "new") == "new\n1\n"
        assert hash_of(first) == hash_of(second) == hash_of(third)

        assert "Snapshot saved" in etcdctl(third, "snapshot", "save", tmp_path / "saved.db")
        with Member(Kind.ETCDPY, tmp_path / "copy") as copy:
            own = copy.arguments()[len(Kind.ETCDPY.command()) :]
            own += ["--bump-revision", "0"]  # the hash covers the history
            assert etcdpy(tmp_path, "snapshot", "restore", "saved.db", *own)[0] == 0
            assert hash_of(copy.start()) == hash_of(first)


@pytest.mark.soak
def test_members_restored_to_different_moments_reject_each_other(tmp_path: Path) -> None:
    url = tmp_path / "backup"
    usual_source(url)
    with Cluster(Kind.ETCDPY, tmp_path, 2) as cluster:
        for member, index in zip(cluster.members, ("40", "41"), strict=True):
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
            restore(member, url, "--to-index", index)
            member.launch()
        for member in cluster.members:
            member.wait_for_log("cluster ID mismatch", deadline_s=DEADLINE_S)


@pytest.mark.slow
def test_a_member_is_restored_to_a_point_in_time_from_its_own_backup(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("k" * 32)
    url = tmp_path / "backup"
    root = ("--user", "root:secret")
    v2_login = basic("root:secret")
    flags = "--backup-url", str(url), "--backup-key-file", str(tmp_path / "key")

    def wait_for_shipping(revision: int) -> None:
        def is_shipped() -> bool:
            timelines = json.loads(listing(url, "-w", "json"))["timelines"]
            return revision in [
                span["to"]["revision"] for one in timelines for span in one["ranges"]
            ]

        wait_until(
            lambda: any(url.glob("*/*")) and is_shipped(), DEADLINE_S, f"revision {revision}"
        )

    with Member(Kind.ETCDPY, tmp_path / "old", "--bcrypt-cost", "4", *flags) as old:
        old.start().request("PUT", "/v2/keys/a", {"value": "kept"})
        lease = etcdctl(old, "lease", "grant", "600").split()[1]
        etcdctl(old, "user", "add", "root:secret")
        etcdctl(old, "auth", "enable")
        etcdctl(old, *root, "put", "a", "kept", "--lease", lease)
        wait_for_shipping(2)
        moment_ns = time.time_ns()
        assert http(old, "DELETE", "/v2/keys/a", None, v2_login).status == 200
        etcdctl(old, *root, "lease", "revoke", lease)
        etcdctl(old, *root, "auth", "disable")
        wait_for_shipping(3)
    with Member(Kind.ETCDPY, tmp_path / "new", *flags) as new:
        restore(new, url, "--to-time", format_time(moment_ns))
        assert "user name is empty" in etcdctl(new.start(), "get", "a")
        assert "attached keys([a])" in etcdctl(new, *root, "lease", "timetolive", lease, "--keys")
        assert http(new, "GET", "/v2/keys/a", None, v2_login).json()["node"]["value"] == "kept"
        assert "has been compacted" in etcdctl(new, *root, "watch", "a", "--rev", "3")
        outdated = http(new, "GET", "/v2/keys/a?wait=true&waitIndex=1000", None, v2_login)
        assert outdated.json()["errorCode"] == 401
        etcdctl(new, *root, "lease", "revoke", lease)
        wait_for_shipping(BUMPED + 1)
    assert len(list(url.iterdir())) == 2
    assert verify_backup(str(url), read_key_file(flags[-1]), lambda _: None)[:2] == ([], [])
