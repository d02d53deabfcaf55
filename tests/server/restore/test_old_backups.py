"""A restore of old data writes the present format, which the previous release opens whole."""

import subprocess
from pathlib import Path

import pytest

from etcdpy.base.levels import LATEST, LEVEL_V2, V3_ALARMS, V3_ENGINE
from etcdpy.store.directory.format_file import read_format
from etcdpy.store.directory.layout import FORMAT_NAME
from etcdpy.store.disk.files import OsFiles
from tests.cli.verify.checking import verify
from tests.harness import commands
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, run_to_end, wait_until
from tests.harness.releases import PREVIOUS, RELEASE_1, unpack_release
from tests.server.backup.shipping.helpers import Backup, put, served, start, wait_shipped

pytestmark = pytest.mark.slow

SAVED = "saved snapshot"


def start_old(member: Member, level: int) -> None:
    """Let release 1.0.0 write keys at a feature level."""
    member.sources = unpack_release(RELEASE_1)
    member.options += (f"--max-feature-level={level}",)
    start(member)
    assert member.request("PUT", "/v2/keys/old", {"value": "v2"}).status == 201
    if level > LEVEL_V2:
        put(member, "old", 10, 1000)


def check_restore(directory: Path, command: list[str], expected: dict) -> None:
    """Restore, and check the keys on both releases, also after a snapshot of the previous one."""
    with Member(Kind.ETCDPY, directory, "--snapshot-count=5") as member:
        code, lines = run_to_end(
            Kind.ETCDPY,
            directory,
            *command,
            f"--name={member.name}",
            f"--data-dir={member.data_dir}",
            f"--initial-cluster={member.initial_cluster}",
            f"--initial-advertise-peer-urls={member.peer_url}",
        )
        assert code == 0, lines
        assert read_format(OsFiles(), str(member.data_dir / FORMAT_NAME)).version == LATEST
        present = member.sources
        member.sources = unpack_release(PREVIOUS)
        assert served(member.start()) == expected

        def write_until_saved() -> bool:
            member.request("PUT", "/v2/keys/filler", {"value": "v"})
            return SAVED in member.log_text()

        wait_until(write_until_saved, DEADLINE_S, "a snapshot")
        for sources in (member.sources, present):
            member.stop()
            member.sources = sources
            assert served(member.start()) == expected
        assert member.request("GET", "/v2/keys/old").json()["node"]["value"] == "v2"


@pytest.mark.parametrize(
    "level",
    [V3_ALARMS, *(pytest.param(level, marks=pytest.mark.soak) for level in (LEVEL_V2, V3_ENGINE))],
)
def test_a_continuous_backup_spans_the_upgrade(tmp_path: Path, level: int) -> None:
    backup = Backup(tmp_path / "backup")
    with Member(Kind.ETCDPY, tmp_path / "source", *backup.flags) as member:
        present = member.sources
        start_old(member, level)
        wait_shipped(member)
        member.stop()
        member.sources = present
        member.options = backup.flags
        put(member.start(), "new", 10, 1000)
        wait_shipped(member)
        expected = served(member)
        member.stop()
    assert len(backup.catalog().ranges()) == 1
    checked = verify(backup.path)
    assert checked.code == 0, checked.err
    check_restore(tmp_path / "restored", ["restore", str(backup.path)], expected)


def test_a_snapshot_file_from_an_old_level(tmp_path: Path) -> None:
    path = str(tmp_path / "saved.db")
    with Member(Kind.ETCDPY, tmp_path / "source") as member:
        start_old(member, V3_ALARMS)
        words = ["--endpoints", member.client_url, "snapshot", "save", path]
        subprocess.run([*commands.ETCDCTL, *words], check=True, capture_output=True)
        expected = served(member)
    check_restore(tmp_path / "restored", ["snapshot", "restore", path], expected)
