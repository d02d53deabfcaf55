"""The files through which `etcdpy recover` talks to the member that runs on a data directory.

Without a quorum no client can log in, so permission to write the directory authorizes a recovery.
The member has the lock and the TLS settings, and does the work.

    DATA/recover.TOKEN.survey     the command asks what a recovery would do
    DATA/recover.TOKEN.confirm    the operator has agreed to the reply to that survey
    DATA/recover.TOKEN.reply      the member's reply to either; it then removes the request

A request is empty, so the member need not be able to read a file of root's. No file has to survive
a crash: a confirmation means nothing to a process that did not reply to its survey.

All functions block, and raise OSError.
"""

import json
from contextlib import suppress
from enum import StrEnum
from os.path import join
from typing import NamedTuple

from etcdpy.store.directory.names import RECOVER_FILE
from etcdpy.store.disk.files import Files, write_whole

_REPLY = "reply"


class Step(StrEnum):
    """The kinds of request."""

    SURVEY = "survey"
    CONFIRM = "confirm"


class RecoverRequest(NamedTuple):
    """A request in the data directory at `path`. `token` is 16 random hex digits per command."""

    path: str
    token: str
    step: Step

    def path_of(self, suffix: str) -> str:
        """Return the path of one of this command's files."""
        return join(self.path, f"recover.{self.token}.{suffix}")


class Reply(NamedTuple):
    """The member's reply. With a `problem`, nothing was done."""

    lines: tuple[str, ...] = ()  # for the operator
    problem: str = ""
    lost: tuple[str, ...] = ()  # the names of the members that the operator must have stopped
    may_lose_writes: bool = False


# The command's side


def send(files: Files, request: RecoverRequest) -> None:
    """Create a request."""
    files.close(files.create(request.path_of(request.step)))


def take_reply(files: Files, request: RecoverRequest) -> Reply | None:
    """Return and remove the reply, or return None while the member still has the request.

    Raises: FileNotFoundError if the member has dropped the request without a reply.
    """
    if request in find_requests(files, request.path):
        return None
    handle = files.open(request.path_of(_REPLY))
    try:
        lines, problem, lost, may_lose = json.loads(files.read(handle, 0, files.size(handle)))
    finally:
        files.close(handle)
    _remove(files, request.path_of(_REPLY))
    return Reply(tuple(lines), problem, tuple(lost), may_lose)


def withdraw(files: Files, request: RecoverRequest) -> None:
    """Remove a request, if it is still there."""
    _remove(files, request.path_of(request.step))


# The member's side


def find_requests(files: Files, path: str) -> list[RecoverRequest]:
    """Return the requests in a data directory."""
    requests: list[RecoverRequest] = []
    for name in files.list_names(path):
        if match := RECOVER_FILE.fullmatch(name):
            token, suffix = match.groups()
            if suffix in tuple(Step):
                requests.append(RecoverRequest(path, token, Step(suffix)))
    return requests


def respond(files: Files, request: RecoverRequest, reply: Reply) -> None:
    """Write the reply to a request, and remove the replies that killed commands never read."""
    try:
        for name in files.list_names(request.path):
            if match := RECOVER_FILE.fullmatch(name):
                _, suffix = match.groups()
                if suffix not in tuple(Step):  # a reply, or its temporary file
                    _remove(files, join(request.path, name))
        write_whole(files, request.path_of(_REPLY), json.dumps(reply).encode())
    finally:
        withdraw(files, request)


def _remove(files: Files, path: str) -> None:
    with suppress(FileNotFoundError):
        files.unlink(path)
