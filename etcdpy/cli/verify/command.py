"""The `verify` command: finds out what its argument is, and turns findings into an exit code."""

import os
import sys
import time
import traceback
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.go.durations import NS_PER_MS, NS_PER_S, format_duration, parse_period_ns
from etcdpy.base.go.sizes import size_text
from etcdpy.base.progress import printable
from etcdpy.base.system.paths import exists, is_dir, is_file
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.verify.data_directory import check_data_directory
from etcdpy.cli.verify.etcd_directory import check_etcd_directory
from etcdpy.cli.verify.files import SourceFiles
from etcdpy.cli.verify.report import DAMAGED, INTACT, UNCHECKED, CannotCheckError, Report
from etcdpy.cli.verify.snapshot_file import check_snapshot_file
from etcdpy.server.backup.directory import explain_error
from etcdpy.server.backup.envelope import read_key_file
from etcdpy.server.backup.objects import is_timeline_id
from etcdpy.server.restore.continuous.times import format_time_ms
from etcdpy.server.restore.continuous.verification import verify_backup
from etcdpy.store.directory.etcd_files import find_member_file
from etcdpy.store.directory.layout import (
    FORMAT_NAME,
    INCOMPLETE_NAME,
    LEGACY_SNAPSHOTS_NAME,
    LOG_NAME,
    STORE_NAME,
)

#: A directory with one of these belongs to etcdpy, even if damage has removed the others.
_MEMBER_NAMES: Final = (FORMAT_NAME, STORE_NAME, INCOMPLETE_NAME, LOG_NAME, LEGACY_SNAPSHOTS_NAME)
#: A source that is further in the future was written under a wrong clock, so its age is unknown.
_SKEW_NS_MAX: Final = 300 * NS_PER_S
_ABOUT: Final = """\
Check the checksums and the content of a stopped member's data directory, a snapshot file or a
continuous backup. Nothing is changed. Temporary files go to $TMPDIR.

The exit code is 0 if the source is intact, 1 if it is damaged, incomplete or older than --max-age,
and 2 if it could not be checked."""


def _run(invocation: Invocation) -> int:
    report = Report(is_quiet=invocation.values["quiet"])
    try:
        with report.capturing_logs():
            time_ms = _check(invocation, report)
    except (CannotCheckError, ConfigError, FatalError) as error:
        print(printable(f"Error: {error}"), file=sys.stderr)
        return DAMAGED if report.problem_count else UNCHECKED
    except Exception as error:
        # An uncaught exception would exit with 1, which means damage.
        traceback.print_exception(error)
        return DAMAGED if report.problem_count else UNCHECKED
    count = report.problem_count
    age_ns_max = invocation.values["max-age"]
    if age_ns_max and time_ms is not None:
        _check_age(invocation.argument, time_ms, age_ns_max, report)
    if count:
        report.show(f"result: damaged ({count} {'problem' if count == 1 else 'problems'})")
        return DAMAGED
    if report.lacks_v2_keys and not invocation.values["allow-missing-v2"]:
        report.add_problem(
            f"{invocation.argument} lacks the v2 keys: save it again as a root user of the v2 API,"
            f" or accept that with --allow-missing-v2"
        )
        report.show("result: incomplete")
        return DAMAGED
    report.show("result: too old" if report.problem_count else "result: intact")
    return DAMAGED if report.problem_count else INTACT


def _parse_age_ns(text: str) -> int:
    if (age_ns := parse_period_ns(text)) <= 0:
        raise ValueError("expected a duration above 0")
    return age_ns


def _check_age(source: str, time_ms: int, age_ns_max: int, report: Report) -> None:
    age_ns = time.time_ns() - time_ms * NS_PER_MS
    description = f"the newest state in {source} is from {format_time_ms(time_ms)}"
    if age_ns < -_SKEW_NS_MAX:
        report.add_problem(f"{description}, which is in the future, so its age is unknown")
    elif age_ns > age_ns_max:
        age = format_duration(age_ns - age_ns % NS_PER_S)
        limit = format_duration(age_ns_max)
        report.add_problem(f"{description}, {age} ago, which exceeds --max-age {limit}")


def _check(invocation: Invocation, report: Report) -> int | None:
    """Return the Unix time in milliseconds of the source's newest state, if it is known.

    Raises: CannotCheckError, ConfigError or FatalError if the check is not possible.
    """
    source = invocation.argument
    values = invocation.values
    if "://" in source:
        return _check_backup(source, values["backup-key-file"], report)
    path = Path(source)
    try:
        modified_ms = path.stat().st_mtime_ns // NS_PER_MS
        names = SourceFiles().list_names(source) if is_dir(path) else []
        is_member = bool(names) and any(exists(path / name) for name in _MEMBER_NAMES)
    except OSError as error:
        raise CannotCheckError(f"cannot read {error.filename}: {explain_error(error)}") from error
    if is_file(path):
        check_snapshot_file(path, report, checks_hash=not values["skip-hash-check"])
        return modified_ms
    if not is_member and any(map(is_timeline_id, names)):
        return _check_backup(source, values["backup-key-file"], report)
    if values["max-age"]:
        raise CannotCheckError(
            f"--max-age needs a snapshot file or a continuous backup, and {source} is neither"
        )
    if is_member:
        check_data_directory(source, values["wal-dir"], report)
    elif names and (member_file := find_member_file(SourceFiles(), source)):
        check_etcd_directory((path / member_file).parents[1], values["wal-dir"], report)
    else:
        raise CannotCheckError(
            f"{source} is not a data directory, a snapshot file or a continuous backup"
        )
    return None


def _check_backup(url: str, key_path: str, report: Report) -> int | None:
    key_path = key_path or os.environ.get("ETCD_BACKUP_KEY_FILE", "")
    with report.hiding_progress():
        verdict = verify_backup(url, read_key_file(key_path) if key_path else None, report.show)
    for warning in verdict.warnings:
        report.note(warning)
    for problem in verdict.problems:
        report.add_problem(problem)
    report.show(f"checked: {verdict.object_count} objects, {size_text(verdict.size_bytes)}")
    return verdict.newest_ms


COMMAND: Final = Command(
    "verify",
    "DIR|FILE|URL",
    _ABOUT,
    "/var/backups/etcd.db --quiet",
    (
        Flag(
            "allow-missing-v2", False, "Accept a snapshot file that was saved without the v2 keys."
        ),
        Flag(
            "backup-key-file",
            "",
            "The key of an encrypted continuous backup. The default is $ETCD_BACKUP_KEY_FILE.",
            value_name="FILE",
        ),
        Flag(
            "max-age",
            None,
            "Fail if a snapshot file, or the newest state of a continuous backup, is older than"
            " this, such as 1h or 2d. The backup of a cluster without writes also ages.",
            parser=_parse_age_ns,
            value_name="DURATION",
        ),
        Flag("quiet", False, "Print only problems and errors.", "q"),
        Flag(
            "skip-hash-check",
            False,
            "Accept a snapshot file without a SHA-256 hash, such as a copy of etcd's database.",
        ),
        Flag("wal-dir", "", "The member's --wal-dir, if it has one.", value_name="DIR"),
    ),
    _run,
    failure_code=UNCHECKED,
    is_read_only=True,
)
