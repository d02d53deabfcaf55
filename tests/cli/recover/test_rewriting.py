"""A recovery changes a store entirely or not at all, and the command fails clearly."""

import shutil
from contextlib import closing, suppress
from itertools import count

import pytest

from etcdpy import Client
from etcdpy.cli.common.command import run
from etcdpy.cli.recover import command
from etcdpy.cli.recover.rewriting import rewrite
from etcdpy.server.engine.bump import BUMP_STEP
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import UnsyncedFiles
from etcdpy.store.markers.rebuild_marker import Rebuild, write_rebuild
from etcdpy.store.repair.recovery import NoSnapshotError
from tests.harness.healing import KEYS, keys_of, write_keys
from tests.harness.process import Kind, Member


class Killed(BaseException):
    pass


class KilledFiles(UnsyncedFiles):
    """Stops changing files after a number of changes, as a killed process does."""

    def __init__(self, change_count):
        super().__init__()
        self.left_count = change_count

    def __getattribute__(self, name):
        if name in ("create", "write", "rename", "unlink", "truncate", "mkdir"):
            self.left_count -= 1
            if self.left_count < 0:
                raise Killed
        return super().__getattribute__(name)


def rewrite_with(files, path):
    with closing(DataDir.open(files, str(path))) as data_dir:
        return rewrite(data_dir, ["ab"], keeps_places=True)


@pytest.fixture(scope="module", params=["--snapshot-count=10000", "--snapshot-count=15"])
def stopped(request, tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), request.param) as member:
        write_keys(member.start())
        if request.param.endswith("=15"):
            member.wait_for_log("saved snapshot")
    return member


@pytest.mark.slow
def test_a_recovery_that_is_killed_at_any_step_can_be_repeated(stopped, tmp_path):
    path = tmp_path / "data"
    revisions = set()
    for change_count in count():
        shutil.rmtree(path, ignore_errors=True)
        shutil.copytree(stopped.data_dir, path)
        files = KilledFiles(change_count)
        with suppress(Killed):
            rewrite_with(files, path)
        revisions.add(rewrite_with(UnsyncedFiles(), path).old_revision)
        if files.left_count >= 0:
            break
    assert revisions == {1 + len(KEYS), 2 * BUMP_STEP}
    with Member(Kind.ETCDPY, tmp_path, data_dir=path) as member:
        assert keys_of(member.start()) == KEYS
        with Client(member.client_url) as client:
            assert client.get_prefix("/key/").revision == 4 * BUMP_STEP
            assert client.get(KEYS[0]).value == KEYS[0].encode()


def test_a_store_that_awaits_a_rebuild_is_not_recovered(stopped, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(command, "SURVEY_TIMEOUT_S", 0)
    path = shutil.copytree(stopped.data_dir, tmp_path / "data")
    with closing(DataDir.open(UnsyncedFiles(), str(path))) as data_dir:
        write_rebuild(data_dir, Rebuild())
    assert run(command.COMMAND, ["recover", str(path)], lambda line: None) == 1
    assert "its own state must not be used" in capsys.readouterr().err
    with pytest.raises(NoSnapshotError):
        rewrite_with(UnsyncedFiles(), path)


def test_the_command_names_what_is_missing(stopped, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(command, "SURVEY_TIMEOUT_S", 0)
    before = sorted(stopped.data_dir.iterdir())
    for path, message in [(tmp_path, "no member's data"), (stopped.data_dir, "no member responds")]:
        assert run(command.COMMAND, ["recover", str(path)], lambda line: None) == 1
        assert message in capsys.readouterr().err
    assert sorted(stopped.data_dir.iterdir()) == before
