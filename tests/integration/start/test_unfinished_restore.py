"""Real processes: no member starts on a failed restore, or without the snapshot of a restore."""

import subprocess
from pathlib import Path

import pytest

from etcdpy.cli.etcdctl import etcdutl
from etcdpy.mvcc import command
from etcdpy.pb import rpc_pb2 as rpc
from tests.cli.etcdctl import in_process
from tests.conformance.v3.backups import keys_of
from tests.conformance.v3.player import Player
from tests.harness.process import Kind, Limits, Member, ServerError, tied_to_parent
from tests.harness.snapshot_files import through_a_file
from tests.mvcc.session import Session

pytestmark = pytest.mark.slow

KEY_COUNT = 100


def test_a_member_starts_only_with_all_restored_keys(tmp_path: Path) -> None:
    session = Session()
    backup = tmp_path / "backup.db"
    for number in range(KEY_COUNT):
        put = rpc.PutRequest(key=b"%d" % number, value=b"x" * 10_000)
        session.write(command.PUT, put.SerializeToString())
    through_a_file(session, backup)
    wal_dir = ("--wal-dir", str(tmp_path / "log"))
    with Member(Kind.ETCDPY, tmp_path, *wal_dir) as member:
        arguments = [
            *("snapshot", "restore", str(backup), "--skip-hash-check", *wal_dir),
            *("--name", member.name, "--data-dir", str(member.data_dir)),
            *("--initial-advertise-peer-urls", member.peer_url),
            *("--initial-cluster", member.initial_cluster),
        ]
        # As with `ulimit -f`: the log fits, the snapshot does not.
        limited = tied_to_parent(
            [*Kind.ETCDPY.command(), *arguments], Limits(file_size_bytes=500_000)
        )
        failed = subprocess.run(
            limited, env=member.environment(), capture_output=True, text=True, check=False
        )
        assert (failed.returncode, "file too large" in failed.stderr) == (1, True), failed.stderr
        with pytest.raises(ServerError, match=r"(?s)exited with 1.*run the restore again"):
            member.start()

        code, _, errors = in_process.run(arguments, {}, b"", str(tmp_path), etcdutl.main)
        assert code == 0, errors
        with Player(member.start().client_url) as player:
            assert len(keys_of(player).kvs) == KEY_COUNT
        member.kill()
        code, _, errors = in_process.run(arguments, {}, b"", str(tmp_path), etcdutl.main)
        assert (code, b"not empty" in errors) == (1, True)

        (snapshot,) = (member.data_dir / "member/snapshots").iterdir()
        snapshot.unlink()
        with pytest.raises(
            ServerError, match=r"(?s)exited with 1.*no usable snapshot covers the gap"
        ):
            member.start()
