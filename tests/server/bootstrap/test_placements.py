"""Any placement of the data directory and the log that a first start accepts survives a restart."""

from pathlib import Path

import pytest

from etcdpy.server.bootstrap.member_or_proxy import should_run_as_proxy
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from tests.harness.local_member import put, run, running

#: The data directory and `--wal-dir`. `alias` links to `d`, and `deep/alias` to `w`.
PLACEMENTS = [
    ("d", ""),
    ("d/", "d/wal/"),
    ("d", "d"),
    ("d", "alias"),
    ("d", "d/member"),
    ("d", "d/member/wal"),
    ("d", "d/member/snap"),
    ("d", "d/member/snap/db"),
    ("d", "d/proxy"),
    ("d", "d/proxy/cluster"),
    ("d", "d/snap"),
    ("d", "d/snapshots"),
    ("d", "d/fixtures/peer"),
    ("alias", "alias/member/wal"),
    ("d", "w"),
    ("d", "deep/alias"),
    ("w/d", "w"),
    ("w/member", "w"),
    ("w/wal", "w"),
    ("./d/../w", "d/./member//wal"),
]
#: Mount points, and directories that a container image may contain.
FOLDERS = ["lost+found", "member/snap", "member/wal", "proxy", "snap", "snapshots", "wal"]


@pytest.fixture(autouse=True)
def places(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("d", "w", "deep"):
        Path(name).mkdir()
    Path("alias").symlink_to("d")
    Path("deep/alias").symlink_to("../w")


def write_and_restart(data: str, wal: str) -> None:
    config = Config(data_dir=data, wal_dir=wal)

    async def test() -> None:
        assert not should_run_as_proxy(config)
        async with running(Path(data), wal_dir=wal) as member:
            await member.v2.propose(put(member, "a"))
        assert not should_run_as_proxy(config)
        async with running(Path(data), wal_dir=wal) as member:
            found = member.v2.tree.get(b"/1/a", 0)
            assert found.value == b"v"

    run(test)


@pytest.mark.slow
@pytest.mark.parametrize(("data", "wal"), PLACEMENTS)
def test_a_restart_keeps_the_data(data: str, wal: str) -> None:
    write_and_restart(data, wal)
    data_dir = DataDir.open(OsFiles(), data, wal)
    assert set(data_dir.unknown_files) <= {"fixtures"}, "the log's place is none"
    data_dir.close()


@pytest.mark.parametrize(("data", "wal"), [("d", ""), ("d", "d/member/wal"), ("d", "w")])
def test_existing_directories_do_not_prevent_a_start(data: str, wal: str) -> None:
    for place in ("d", "w"):
        for name in FOLDERS:
            Path(place, name).mkdir(parents=True)
    write_and_restart(data, wal)
