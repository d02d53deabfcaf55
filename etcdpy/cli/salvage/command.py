"""The `salvage` command: checks its arguments, runs the steps, and prints how to go on."""

import os
import secrets
import shlex
import shutil
import sys
import time
import traceback
from contextlib import ExitStack, closing, suppress
from os.path import abspath, dirname, lexists, normpath, realpath, splitext
from pathlib import Path
from typing import Final

import msgpack

from etcdpy.base.errors import ConfigError, ContentError, FatalError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.progress import printable
from etcdpy.base.system.paths import is_dir
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.salvage import auth, output
from etcdpy.cli.salvage.account import Account
from etcdpy.cli.salvage.log import Log
from etcdpy.cli.salvage.result import Keys, complete_leases, report_losses
from etcdpy.cli.salvage.source import Source
from etcdpy.cli.salvage.v2 import V2Replay
from etcdpy.cli.salvage.v3_base import choose_base
from etcdpy.cli.salvage.v3_replay import V3Replay
from etcdpy.cli.salvage.versions import Values
from etcdpy.cli.verify.files import ScratchVersions
from etcdpy.cli.verify.report import CannotCheckError, Report
from etcdpy.server.engine.bump import BUMP_STEP, far_above
from etcdpy.store.wal.record import DECODE_ERRORS
from etcdpy.tree.history import History
from etcdpy.tree.stored_membership import Member, list_members

COMPLETE: Final = 0
LOSS: Final = 1
FAILED: Final = 2
PASSWORD_SUFFIX: Final = ".password"

_NO_AUTH: Final = "assume-no-auth"
_ABOUT: Final = """\
Write a snapshot file of all that is readable in a stopped member's damaged data directory, list
what is lost, and print the command that restores the file. DIR is not changed. FILE must be
outside it, on a disk with room for twice the data.

The exit code is 0 if nothing is lost, 1 if the file was written but something is or may be lost,
and 2 if no file was written."""


def _run(invocation: Invocation) -> int:
    report = Report(is_quiet=False)
    directory = normpath(invocation.argument)
    path = abspath(invocation.more_arguments[0])
    wal_dir = invocation.values["wal-dir"]
    for given_path in filter(None, (directory, wal_dir)):
        if not is_dir(given_path):
            raise ConfigError(f"{given_path} is not a directory")
    try:
        with report.capturing_logs(), ExitStack() as stack:
            source = Source(directory, wal_dir, report, stack)
            _check_target(path, source)
            scratch = stack.enter_context(closing(ScratchVersions(path=dirname(path))))
            values = stack.enter_context(closing(Values(source, scratch)))
            return _salvage(source, values, path, assumes_no_auth=invocation.values[_NO_AUTH])
    except (CannotCheckError, ContentError, FatalError) as error:
        print(printable(f"Error: {error}"), file=sys.stderr)
    except OSError as error:
        print(printable(f"Error: cannot write {path}: {reason_of(error)}"), file=sys.stderr)
    except Exception as error:
        # An uncaught exception would exit with 1, which means that a file was written.
        traceback.print_exception(error)
    return FAILED


def _check_target(path: str, source: Source) -> None:
    """Raises: CannotCheckError."""
    for directory in source.directories:
        if Path(realpath(dirname(path))).is_relative_to(realpath(directory)):
            raise CannotCheckError(f"{path} is inside {directory}, which must stay unchanged")
    if lexists(path):
        raise CannotCheckError(f"{path} exists already")
    if printable(path) != path or "\n" in path:
        raise CannotCheckError(f"{path} has characters that a command line cannot show")
    output.write_new(path + output.PART_SUFFIX, ())  # fail now rather than after the work
    os.unlink(path + output.PART_SUFFIX)


def _salvage(source: Source, values: Values, path: str, *, assumes_no_auth: bool) -> int:
    report = source.report
    account = Account(source.report)
    log = Log(source)
    base = choose_base(source, log, values)
    v3 = V3Replay(source, log, values, base)
    v2 = V2Replay(source, log)
    v3.run()
    v2.run(v3.explained)
    store = v3.store
    tree = v2.tree
    keys = Keys(v3, values, account)
    complete_leases(v3, account)
    report_losses(v3, v2, account, has_v3_state=base.is_complete or bool(base.state_index))
    members = list_members(tree)
    is_shared = len(members) != 1
    _note_limits(log, report, is_shared=is_shared)
    _protect(v3, v2, path, report, is_shared=is_shared, assumes_no_auth=assumes_no_auth)
    # Without a snapshot, the revision of an earlier restore may be lost. No count of writes and
    # bumps exceeds the time in microseconds.
    floor = 0 if base.is_complete and v2.is_complete else time.time_ns() // 1000
    revision = far_above(max(store.revision, floor))
    # Clients may have seen later v2 indexes, and may hold tokens of later auth revisions.
    if account.counts or is_shared:
        tree.index = far_above(max(tree.index, floor))
        tree.history = History()
        if store.users.is_enabled:
            store.users.revision = max(revision, store.users.revision + BUMP_STEP)
    output.write_snapshot(path, store, keys.versions, tree, report)
    source.check_unused()
    output.publish(path)
    report.show(f"revision: {store.revision}")
    report.show(f"keys: {len(keys)}")
    report.show(f"leases: {len(store.leases)}")
    report.show(f"v2 nodes: {tree.usage.keys}")
    if account.counts:
        report.show("result: data is lost or may be, as listed above")
    elif is_shared or not log.is_end_confirmed:
        report.show("result: no loss found, within the limits noted above")
    else:
        report.show("result: nothing is lost")
    report.show(f"Wrote {path}. To create a new single-member cluster from it, run:")
    report.show(f"  {_restore_command(path, revision - store.revision, _find_own(log, members))}")
    return LOSS if account.counts else COMPLETE


def _note_limits(log: Log, report: Report, *, is_shared: bool) -> None:
    """Say what the directory cannot show."""
    if not log.is_end_confirmed and not log.is_end_lost:
        report.note(
            "this directory has no record of where its log ends, as earlier releases wrote none, so"
            " the loss of the whole last segment cannot always be detected"
        )
    if is_shared:
        report.note(
            "other members may have writes that this member never received; if one of them starts,"
            " recover from that member instead"
        )
        if log.last_index > log.commit:
            report.note(
                f"log entries {log.commit + 1} to {log.last_index} are included, although they may"
                " never have been committed"
            )


def _protect(
    v3: V3Replay, v2: V2Replay, path: str, report: Report, *, is_shared: bool, assumes_no_auth: bool
) -> None:
    """Lock each API that the file would leave open, although it may not have been."""

    def may_be_on(doubt: auth.AuthDoubt) -> bool:
        is_possible = doubt.may_be_on and not assumes_no_auth
        return is_possible or doubt.seems_on or (is_shared and doubt.was_on_at_commit)

    password = auth.new_password()
    locked = []
    # Lost entries may also have restricted the guests of an API that is known to be on.
    is_v2_safe = auth.is_v2_closed(v2.tree) if v2.auth.may_be_on else auth.is_v2_on(v2.tree)
    if may_be_on(v2.auth) and not is_v2_safe:
        auth.lock_v2(v2.tree, password)
        locked.append("v2")
    if may_be_on(v3.auth) and not v3.store.users.is_enabled:
        auth.lock_v3(v3.store.users, password)
        locked.append("v3")
    if locked:
        output.write_new(path + PASSWORD_SUFFIX, [password.encode() + b"\n"])
        report.show(
            f"Locked: {' and '.join(locked)}: authentication may have been on, so the file enables"
            f" it. The new password of root is in {path}{PASSWORD_SUFFIX}. If the cluster had no"
            f" authentication, remove both files and salvage again with --{_NO_AUTH}."
        )


def _find_own(log: Log, members: list[Member]) -> Member | None:
    """Return the member whose directory this is, if that is known."""
    with suppress(LookupError, *DECODE_ERRORS):
        member_id = msgpack.unpackb(log.metadata)[0]
        members = [member for member in members if member.id == member_id]
    return members[0] if len(members) == 1 and members[0].name else None


def _restore_command(path: str, bump: int, member: Member | None) -> str:
    program = shutil.which("etcdpy")
    is_on_path = program is not None and realpath(program) == realpath(sys.argv[0])
    words = ["etcdpy"] if is_on_path else [sys.executable, "-m", "etcdpy"]
    data_dir = f"{splitext(path)[0]}.etcd"
    while lexists(data_dir):
        data_dir += ".new"
    words += ["snapshot", "restore", path, f"--bump-revision={bump}", "--mark-compacted"]
    # The token gives the new cluster another ID than the old one, whose members it must reject.
    words += [f"--data-dir={data_dir}", f"--initial-cluster-token=salvage-{secrets.token_hex(4)}"]
    if member is not None and "".join((member.name, *member.peer_urls)).isprintable():
        words += [
            f"--name={member.name}",
            f"--initial-advertise-peer-urls={','.join(member.peer_urls)}",
            f"--initial-cluster={','.join(f'{member.name}={url}' for url in member.peer_urls)}",
        ]
    return shlex.join(words)


COMMAND: Final = Command(
    "salvage",
    "DIR FILE",
    _ABOUT,
    "/var/lib/etcdpy/data /var/backups/salvaged.db",
    (
        Flag(
            _NO_AUTH,
            False,
            "State that the lost data did not enable authentication. Without this flag, an API"
            " whose authentication may have been enabled is locked with a new root password.",
        ),
        Flag(
            "wal-dir",
            "",
            "The member's --wal-dir, if it has one.",
            value_name="DIR",
            may_be_empty=True,
        ),
    ),
    _run,
    failure_code=FAILED,
)
