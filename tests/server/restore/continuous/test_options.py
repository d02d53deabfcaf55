"""`restore --dry-run`, the report of `--to-time`, `verify --max-age`, and periods in days."""

import os
import tempfile
import time
from pathlib import Path

import pytest

from etcdpy.cli.common import command
from etcdpy.cli.restore.continuous_command import COMMAND
from etcdpy.server.settings.config import Config
from tests.cli.verify.checking import verify
from tests.harness.restore_commands import etcdpy
from tests.server.restore.continuous.backups import (
    DAY_MS,
    FIRST,
    Source,
    damage,
    paths_in,
    usual_source,
)


@pytest.mark.slow
def test_a_dry_run_predicts_the_restore_and_creates_nothing(tmp_path: Path) -> None:
    usual_source(tmp_path / "backup")
    (tmp_path / "tmp").mkdir()
    arguments = "restore", "backup", "--data-dir", "new", "--to-time", "Mar 1 2026 01:00:41 CET"
    variables = {"TZ": "CET-1", "TMPDIR": str(tmp_path / "tmp")}
    code, planned, errors = etcdpy(tmp_path, *arguments, "--dry-run", **variables)
    assert code == 0, errors
    assert "2026-03-01 01:00:41 +0100 (CET): 2026-03-01T00:00:41Z\n" in planned
    assert (sorted(os.listdir(tmp_path)), os.listdir(tmp_path / "tmp")) == (["backup", "tmp"], [])
    code, done, _ = etcdpy(tmp_path, *arguments, **variables)
    assert code == 0
    for part in ("v3 keys:", f"--timeline {FIRST} --to-index 41"):
        (line,) = (line for line in planned.splitlines() if part in line)
        assert line in done.splitlines()


@pytest.mark.slow
def test_a_dry_run_logs_only_warnings(tmp_path: Path) -> None:
    usual_source(tmp_path / "backup")
    variables = {"ETCD_DATA_DIR": "new", "ETCD_MISSPELT": "1"}
    code, _, errors = etcdpy(tmp_path, "restore", "backup", "--dry-run", **variables)
    assert (code, "unrecognized environment variable ETCD_MISSPELT" in errors) == (0, True)
    assert " I | " not in errors


def test_a_dry_run_names_what_would_fail(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    url = tmp_path / "backup"
    usual_source(url)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    def dry_run(*flags: str) -> tuple[int, str]:
        arguments = ["restore", str(url), "--dry-run", *flags]
        code = command.run(COMMAND, arguments, lambda _: Config(data_dir=str(tmp_path)))
        return code, "".join(capsys.readouterr())

    code, text = dry_run()
    assert (code, f"{tmp_path} is not empty" in text) == (0, True)
    code, text = dry_run("--to-time", "2999-01-01 00:00")
    assert (code, "because it is in the future" in text) == (1, True)
    damage(last := paths_in(url, "log")[-1])
    code, text = dry_run()
    assert (code, last.name in text) == (1, True)


@pytest.mark.parametrize(
    ("age_days", "code", "text"),
    [(1, 0, "result: intact"), (3, 1, "result: too old"), (-3, 1, "in the future")],
)
def test_verify_checks_the_age_of_the_newest_state(
    tmp_path: Path, age_days: int, code: int, text: str
) -> None:
    source = Source(tmp_path, start_ms=int(time.time() * 1000) - age_days * DAY_MS)
    source.put(b"a", b"1")
    source.checkpoint()
    source.put(b"a", b"2")
    source.ship()
    result = verify(tmp_path, "--max-age", "2d")
    assert (result.code, text in result.out + result.err) == (code, True)
    assert verify(tmp_path, "--max-age", "0s").code == verify(tmp_path, "--max-age", "2").code == 2
