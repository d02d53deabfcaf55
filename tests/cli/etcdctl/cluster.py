"""One server for the commands of a module, ours or etcd's, and `etcdctl` on it."""

import gc
import json
import os
from collections.abc import Iterator
from typing import Any

import pytest

from tests.cli.etcdctl.here import run
from tests.harness.process import Kind, Member

#: A command leaves its socket to the system, which closes it when a process ends.
LEAVES_SOCKETS = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]
KINDS = list(Kind)


class Etcdctl:
    """Commands on one server; what they say is text, or None where they fail."""

    def __init__(self, member: Member) -> None:
        self.member = member

    def __call__(self, *words: str, code: int = 0) -> str:
        """Run a command that ends with this code; return what it shows, or else why it failed."""
        ended, out, err = self.run(*words)
        assert ended == code, err
        return err.decode() if code else out.decode("utf-8", "surrogateescape")

    def run(self, *words: str) -> tuple[int, bytes, bytes]:
        """Run a command; return its exit code and what it has written."""
        environment = {"ETCDCTL_ENDPOINTS": self.member.client_url, "PATH": os.environ["PATH"]}
        done = run(words, environment, b"", "/")
        gc.collect()  # else the socket that is left open is held against a later test
        return done

    def json(self, *words: str) -> Any:
        """Run a command that shows JSON; return what it means."""
        return json.loads(self(*words))


def started(kind: Kind, factory: pytest.TempPathFactory) -> Iterator[Etcdctl]:
    """Yield commands on a new server."""
    with Member(kind, factory.mktemp("member")) as member:
        yield Etcdctl(member.start())
