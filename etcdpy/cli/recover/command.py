"""The command line of `etcdpy recover DIR`. It changes nothing itself, so it may be killed."""

import secrets
import shlex
import sys
import time
from collections.abc import Sequence
from math import inf
from os.path import exists, join
from typing import Final

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.progress import printable, say
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.store.directory.layout import check_for_store
from etcdpy.store.disk.files import OsFiles, fatal_on_os_error
from etcdpy.store.markers import recover_files
from etcdpy.store.markers.rebuild_marker import REBUILD_NAME
from etcdpy.store.markers.recover_files import RecoverRequest, Reply, Step

#: How long a member may take to notice a request and to survey the others.
SURVEY_TIMEOUT_S = 20.0
#: How often the command says that it is still waiting.
_REMINDER_INTERVAL_S: Final = 10.0
_POLL_S: Final = 0.05


def _run(invocation: Invocation) -> int:
    path = invocation.argument
    values = invocation.values
    if not check_for_store(path):
        raise ConfigError(
            f"found no member's data in {path}: run this on a survivor, with its --data-dir, as"
            " the member's user or as root"
        )
    request = RecoverRequest(path, secrets.token_hex(8), Step.SURVEY)
    survey = _exchange(request, SURVEY_TIMEOUT_S)
    words = ["etcdpy", "recover", path]
    if not survey.may_lose_writes:
        say("No acknowledged write will be lost.")
    else:
        say("Acknowledged writes may be lost, because the lost members could commit on their own.")
        words.append("--accept-data-loss")
        if not values["accept-data-loss"]:
            raise ConfigError(
                "nothing was changed. Start the lost members if their disks are intact. Otherwise"
                f" run:\n  {shlex.join(words)}"
            )
    stopped = set(values["confirm-stopped"])
    unconfirmed = [name for name in survey.lost if name not in stopped]
    # Prompt only if --confirm-stopped was not given. An incomplete list is an error.
    if unconfirmed and (stopped or not _prompt(survey.lost)):
        words.append(f"--confirm-stopped={','.join(survey.lost)}")
        raise ConfigError(
            f"nothing was changed. Make sure that {_list(unconfirmed)} cannot run with the old"
            f" data, and run:\n  {shlex.join(words)}"
        )
    _exchange(request._replace(step=Step.CONFIRM), inf)
    return 0


def _list(names: Sequence[str]) -> str:
    """Return the names as in "a, b and c"."""
    all_but_last = ", ".join(names[:-1])
    return " and ".join(part for part in (all_but_last, names[-1]) if part)


def _prompt(lost: tuple[str, ...]) -> bool:
    say("Lost members that still run with their data could form a second cluster.")
    say(f"Type 'yes' if you have made sure that {_list(lost)} cannot:")
    try:
        return sys.stdin is not None and sys.stdin.buffer.readline(80).strip().lower() == b"yes"
    except OSError:
        return False


def _exchange(request: RecoverRequest, timeout_s: float) -> Reply:
    """Send a request, print the reply and return it. Raises: FatalError if it has a problem."""
    files = OsFiles()
    began_s = time.monotonic()
    reminder_s = _REMINDER_INTERVAL_S
    with fatal_on_os_error("reach the member through", request.path):
        recover_files.send(files, request)
        while (reply := _take_reply(files, request)) is None:
            waited_s = time.monotonic() - began_s
            if waited_s > timeout_s:
                recover_files.withdraw(files, request)
                raise FatalError(_explain_silence(request.path))
            if waited_s > reminder_s:
                reminder_s += _REMINDER_INTERVAL_S
                reminder = f"Waiting for the member that runs in {request.path}"
                print(printable(reminder), file=sys.stderr, flush=True)
            time.sleep(_POLL_S)
    for line in reply.lines:
        say(line)
    if reply.problem:
        raise FatalError(reply.problem)
    return reply


def _explain_silence(path: str) -> str:
    if exists(join(path, REBUILD_NAME)):
        return (
            f"the member in {path} needs a peer's snapshot, so its own state must not be used. Run"
            " the command on another survivor. If none is left, restore a backup, or restart this"
            " member once with --force-new-cluster"
        )
    return (
        f"no member responds in {path}. Start it as usual, even without a quorum. If it runs, its"
        " /readyz says why it cannot use its data; if it is embedded, run it with the"
        " 'etcdpy' command instead"
    )


def _take_reply(files: OsFiles, request: RecoverRequest) -> Reply | None:
    try:
        return recover_files.take_reply(files, request)
    except FileNotFoundError, ValueError:
        raise FatalError("the member's reply is missing: see its log, and try again") from None


COMMAND: Final = Command(
    name="recover",
    argument_name="DIR",
    about=(
        "Recover a cluster that has permanently lost its quorum. Run this beside a surviving\n"
        "member, which keeps running; DIR is its --data-dir. That member becomes the only voter,\n"
        "at a much higher revision, and the others join it again. The command changes nothing if\n"
        "a quorum responds or another survivor has a more recent log. Before it asks, it says\n"
        "whether the member's continuous backup has later writes."
    ),
    example="/var/lib/etcdpy/data --accept-data-loss",
    flags=(
        Flag(
            "accept-data-loss",
            False,
            "Continue although the lost members may have acknowledged writes that no survivor has.",
        ),
        Flag(
            "confirm-stopped",
            (),
            "Instead of answering the prompt, confirm that these members no longer run with their"
            " data. The list is separated by commas, and must name every lost member.",
            value_name="NAMES",
        ),
    ),
    run=_run,
)
