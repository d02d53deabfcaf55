"""The `verify` command: finds out what its argument is, and turns findings into an exit code."""

import os
import sys
import traceback
from pathlib import Path
from typing import Final

from etcdpy.backup.envelope import read_key_file
from etcdpy.backup.objects import is_timeline_id
from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.os_errors import reason_of
from etcdpy.base.sizes import size_text
from etcdpy.offline.command import Command, Flag, Invocation
from etcdpy.offline.progress import printable
from etcdpy.offline.restore.verification import verify_backup
from etcdpy.offline.verify.data_directory import check_data_directory
from etcdpy.offline.verify.etcd_directory import check_etcd_directory
from etcdpy.offline.verify.files import SourceFiles
from etcdpy.offline.verify.report import DAMAGED, INTACT, UNCHECKED, CannotCheckError, Report
from etcdpy.offline.verify.snapshot_file import check_snapshot_file
from etcdpy.store.etcd_files import find_member_file
from etcdpy.store.layout import (
    FORMAT_NAME,
    INCOMPLETE_NAME,
    LEGACY_SNAPSHOTS_NAME,
    LOG_NAME,
    STORE_NAME,
)

#: A directory with one of these belongs to etcdpy, even if damage has removed the others.
_MEMBER_NAMES: Final = (FORMAT_NAME, STORE_NAME, INCOMPLETE_NAME, LOG_NAME, LEGACY_SNAPSHOTS_NAME)
_ABOUT: Final = """\
Check the checksums and the content of a stopped member's data directory, a snapshot file or a
continuous backup. Nothing is changed. Temporary files go to $TMPDIR.

The exit code is 0 if the source is intact, 1 if it is damaged, and 2 if it could not be checked."""


def _run(invocation: Invocation) -> int:
    report = Report(is_quiet=invocation.values["quiet"])
    try:
        with report.capturing_logs():
            _check(invocation, report)
    except (CannotCheckError, ConfigError, FatalError) as error:
        print(printable(f"Error: {error}"), file=sys.stderr)
        return DAMAGED if report.problem_count else UNCHECKED
    except Exception as error:  # Python's own exit code, 1, would mean damage
        traceback.print_exception(error)
        return DAMAGED if report.problem_count else UNCHECKED
    if count := report.problem_count:
        report.show(f"result: damaged ({count} {'problem' if count == 1 else 'problems'})")
        return DAMAGED
    report.show("result: intact")
    return INTACT


def _check(invocation: Invocation, report: Report) -> None:
    """Raises: CannotCheckError, ConfigError or FatalError if the check is not possible."""
    source, values = invocation.argument, invocation.values
    if "://" in source:
        _check_backup(source, values["backup-key-file"], report)
        return
    path = Path(source)
    try:
        path.stat()
        names = SourceFiles().list_names(source) if path.is_dir() else []
        is_member = bool(names) and any((path / name).exists() for name in _MEMBER_NAMES)
    except OSError as error:
        raise CannotCheckError(f"cannot read {error.filename}: {reason_of(error)}") from error
    if path.is_file():
        check_snapshot_file(path, report, checks_hash=not values["skip-hash-check"])
    elif is_member:
        check_data_directory(source, values["wal-dir"], report)
    elif any(map(is_timeline_id, names)):
        _check_backup(source, values["backup-key-file"], report)
    elif names and (found := find_member_file(SourceFiles(), source)):
        check_etcd_directory((path / found).parents[1], values["wal-dir"], report)
    else:
        raise CannotCheckError(
            f"{source} is not a data directory, a snapshot file or a continuous backup"
        )


def _check_backup(url: str, key_path: str, report: Report) -> None:
    key_path = key_path or os.environ.get("ETCD_BACKUP_KEY_FILE", "")
    with report.hiding_progress():
        verdict = verify_backup(url, read_key_file(key_path) if key_path else None, report.show)
    for warning in verdict.warnings:
        report.note(warning)
    for problem in verdict.problems:
        report.add_problem(problem)
    report.show(f"checked: {verdict.object_count} objects, {size_text(verdict.size_bytes)}")


COMMAND: Final = Command(
    "verify",
    "DIR|FILE|URL",
    _ABOUT,
    "/var/backups/etcd.db --quiet",
    {
        "backup-key-file": Flag(
            "The key of an encrypted continuous backup. The default is $ETCD_BACKUP_KEY_FILE.",
            "FILE",
            default="",
        ),
        "quiet": Flag("Print only problems and errors.", shorthand="q"),
        "skip-hash-check": Flag(
            "Accept a snapshot file without a SHA-256 hash, such as a copy of etcd's database."
        ),
        "wal-dir": Flag("The member's --wal-dir, if it has one.", "DIR", default=""),
    },
    _run,
    failure_code=UNCHECKED,
)
