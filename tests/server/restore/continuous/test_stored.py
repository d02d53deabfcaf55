"""The continuous backups that earlier releases have shipped can still be verified and restored."""

import tarfile
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

from etcdpy import Client, Server
from etcdpy.base.levels import LATEST
from etcdpy.cli import main
from etcdpy.cli.common import command
from etcdpy.cli.restore.continuous_command import COMMAND
from etcdpy.server.backup.envelope import VERSION
from etcdpy.server.restore import new_member
from tests.cli.verify.checking import verify
from tests.server.audit.audited import Audited, b64, basic
from tests.server.restore.continuous.stored import (
    ARCHIVES,
    LARGE_VALUE,
    LEASE_TTL_S,
    PASSWORD,
    STAGES,
)


def test_the_current_format_has_an_archive() -> None:
    assert f"backup{VERSION}-format{LATEST}.tar.xz" in [path.name for path in ARCHIVES]


@pytest.mark.slow
@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
def test_a_stored_backup_is_restored_whole(archive: Path, tmp_path: Path) -> None:
    with tarfile.open(archive) as opened:
        opened.extractall(tmp_path)
    url = tmp_path / "backup"
    key = f"--backup-key-file={tmp_path / 'backup.key'}"
    assert len(list(url.glob("*/checkpoints/*"))) == 1
    assert len(list(url.glob("*/log/*"))) >= 2
    checked = verify(url, key)
    assert checked.code == 0, checked.err
    arguments = ["restore", str(url), key, f"--data-dir={tmp_path / 'new'}"]
    # The garbage collector and the loggers belong to pytest.
    with (
        mock.patch.object(new_member, "claim_gc"),
        mock.patch.object(main.log_outputs, "setup"),
        mock.patch.object(main.logs, "setup"),
    ):
        assert command.run(COMMAND, arguments, partial(main._load, environ={})) == 0
    with Server(data_dir=tmp_path / "new") as server:
        for stage in STAGES:
            check_v3(server.client_url, stage)
            check_v2(server.client_url, stage)


def check_v3(url: str, stage: str) -> None:
    lease = 1 + STAGES.index(stage)
    first = 2 + 4 * STAGES.index(stage)
    with Client(url, user=stage, password=PASSWORD) as client:
        found = [(kv.key, kv.value, kv.mod_revision) for kv in client.get_prefix(f"/{stage}/")]
    assert found == [
        (f"/{stage}/large".encode(), LARGE_VALUE, first + 1),
        (f"/{stage}/leased".encode(), stage.encode(), first),
    ]
    http = Audited(url, Path())
    token = http.v3("auth/authenticate", name=stage, password=PASSWORD)["token"]
    state = http.v3("lease/timetolive", token, ID=lease, keys=True)
    assert (int(state["grantedTTL"]), state["keys"]) == (LEASE_TTL_S, [b64(f"/{stage}/leased")])
    assert "permission denied" in http.v3("kv/range", token, key=b64("/other"))["message"]


def check_v2(url: str, stage: str) -> None:
    http = Audited(url, Path())
    root = basic("root", PASSWORD)
    for name, expires in (("key", False), ("_hidden", True)):
        node = http.send("GET", f"/v2/keys/{stage}/{name}", None, root)[1]["node"]
        assert (node["value"], "expiration" in node) == (stage, expires)
    assert http.send("GET", f"/v2/auth/users/{stage}")[0] == 401
    assert http.send("GET", f"/v2/auth/users/{stage}", None, root)[1]["user"] == stage
