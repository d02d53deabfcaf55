"""`etcdpy restore URL`: creates a member from a continuous backup."""

import logging
import os
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from etcdpy.base.go.durations import NS_PER_MS
from etcdpy.base.progress import say
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.common.interrupts import unwinding_on_signals
from etcdpy.server.backup.archive import Archive
from etcdpy.server.restore.continuous.choosing import Axis, Point
from etcdpy.server.restore.continuous.listing import open_archive
from etcdpy.server.restore.continuous.restoring import (
    Restored,
    RestoreGoal,
    rehearse,
    restore_member,
)
from etcdpy.server.restore.continuous.time_parsing import ParsedTime, parse_time
from etcdpy.server.restore.continuous.times import format_time_ms
from etcdpy.server.restore.new_member import open_new_member
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.sources import UsageError
from etcdpy.store.disk.files import OsFiles

#: Revisions continue from the new one, and must fit into an int64.
_NUMBER_MAX: Final = 10**18
_POINT_FLAGS: Final = {"to-time": Axis.TIME, "to-revision": Axis.REVISION, "to-index": Axis.INDEX}


def _parse_number(text: str) -> int:
    is_short_number = text.isascii() and text.isdecimal() and len(text) < 20
    if not is_short_number or not 0 < int(text) <= _NUMBER_MAX:
        raise ValueError(f"expected a number from 1 to {_NUMBER_MAX}")
    return int(text)


def parse_typed_time(text: str) -> ParsedTime:
    """Parse a time relative to this machine's clock. Raises: ValueError."""
    return parse_time(text, time.time_ns())


def parse_timeline(text: str) -> str:
    """Parse the value of `--timeline`. Raises: ValueError."""
    if not text:
        raise ValueError("expected an ID that etcdpy backup list shows")
    return text


def _read_point(values: Mapping[str, Any]) -> Point | None:
    """Raises: UsageError."""
    given = [name for name in _POINT_FLAGS if values[name] is not None]
    if len(given) > 1:
        raise UsageError(f"--{given[0]} and --{given[1]} cannot be used together")
    if not given:
        return None
    value = values[given[0]]
    if isinstance(value, ParsedTime):
        say(value.note)
        is_in_future = value.time_ns > time.time_ns()
        return Point(Axis.TIME, value.time_ns // NS_PER_MS, is_in_future)
    return Point(_POINT_FLAGS[given[0]], value)


def _describe_moment(restored: Restored) -> str:
    if restored.v2_line:
        return f"the state at {format_time_ms(restored.moment.time_ms)}"
    return str(restored.moment)


def _show_data(restored: Restored, *v3_lines: str) -> None:
    """Print what the restored state holds. `v3_lines` concern only clients of the v3 API."""
    if restored.v2_line:
        say(restored.v2_line)
        return
    for line in (restored.contents, *v3_lines):
        say(line)


def _dry_run(archive: Archive, request: RestoreGoal, config: Config) -> None:
    """Show what a restore would give. A member may still be running on the data directory."""
    with unwinding_on_signals():
        restored = rehearse(archive, request)
    say(f"Dry run: would restore {_describe_moment(restored)}")
    _show_data(restored)
    with suppress(OSError):
        if OsFiles().list_names(config.data_dir):
            say(f"Warning: {config.data_dir} is not empty; a restore does not replace a member")
    say("Nothing was changed. To restore exactly this state, use:")
    say(f"  {restored.flags}")


def _run(invocation: Invocation) -> int:
    if not invocation.values["dry-run"]:
        return _restore(invocation)
    # The log lines of the replay would read like changes.
    logging.disable(logging.INFO)
    try:
        return _restore(invocation)
    finally:
        logging.disable(logging.NOTSET)


def _restore(invocation: Invocation) -> int:
    values = invocation.values
    request = RestoreGoal(_read_point(values), values["timeline"], values["new-revision"])
    # A member's settings would reject this variable without ETCD_BACKUP_URL.
    key_variable = os.environ.pop("ETCD_BACKUP_KEY_FILE", "")
    config = invocation.load_config()
    key_path = values["backup-key-file"] or config.backup_key_file or key_variable
    if values["dry-run"]:
        _dry_run(open_archive(invocation.argument, key_path), request, config)
        return 0
    # The directory is marked first, so that a script which ignores any failure starts no member.
    with open_new_member(config) as member:
        restored = restore_member(member, open_archive(invocation.argument, key_path), request)
    bump = f"The new revision is {restored.new_revision}, and all earlier history is compacted."
    say(f"Restored {_describe_moment(restored)} into {config.data_dir}")
    _show_data(restored, bump)
    is_alone = len(member.cluster.initial_members) == 1
    say("To repeat this restore, use:" if is_alone else "Restore each of the other members with:")
    say(f"  {restored.flags}")
    return 0


KEY_FILE_FLAG = Flag(
    "backup-key-file",
    None,
    "The file with the key that the backup is encrypted with.",
    value_name="FILE",
    may_be_empty=True,
)

COMMAND: Final = Command(
    name="restore",
    argument_name="URL",
    about=(
        "Create the data directory of a new cluster's member from the continuous backup at URL, a\n"
        "directory or s3://bucket/prefix. By default, the newest shipped state is restored."
    ),
    example='s3://backups/etcd --to-time "10m ago" --data-dir restored.etcd',
    flags=(
        Flag(
            "to-time",
            None,
            'Restore the state at this time: 2026-03-01T14:30:00Z, 14:30, "yesterday 14:30", "10m'
            ' ago", Unix time, or the output of date or journalctl. A time without a zone is local'
            " time.",
            parser=parse_typed_time,
            value_name="TIME",
        ),
        Flag(
            "to-revision",
            None,
            "Restore the moment at which this v3 revision was created.",
            parser=_parse_number,
            value_name="N",
        ),
        Flag(
            "to-index",
            None,
            "Restore the state after this Raft log entry. A restore prints this flag for the other"
            " members.",
            parser=_parse_number,
            value_name="N",
        ),
        Flag(
            "timeline",
            "",
            "The timeline to restore, if several fit. etcdpy backup list shows them.",
            parser=parse_timeline,
            value_name="ID",
            may_be_empty=True,
        ),
        Flag(
            "new-revision",
            0,
            "The revision at which the new cluster starts (default: a round number more than a"
            " billion above every shipped revision). A restore prints this flag for the other"
            " members.",
            parser=_parse_number,
            value_name="N",
        ),
        Flag(
            "dry-run",
            False,
            "Download and replay the backup in $TMPDIR and show the result, without creating the"
            " data directory.",
        ),
        KEY_FILE_FLAG,
    ),
    run=_run,
    takes_member_flags=True,
)
