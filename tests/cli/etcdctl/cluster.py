"""Starts an etcdpy or etcd server for a test module, and runs our `etcdctl` against it."""

import gc
import json
import os
from collections.abc import Iterator
from typing import Any

import pytest

from tests.cli.etcdctl.in_process import run
from tests.harness.process import Kind, Member

#: Commands do not close their sockets; they rely on the process exiting.
LEAVES_SOCKETS = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]
KINDS = list(Kind)


class Etcdctl:
    """Runs etcdctl commands against one server."""

    def __init__(self, member: Member) -> None:
        self.member = member

    def __call__(self, *args: str, code: int = 0) -> str:
        """Run a command and check its exit code. Return its stdout, or its stderr if it failed."""
        ended, out, err = self.run(*args)
        assert ended == code, err
        return err.decode() if code else out.decode("utf-8", "surrogateescape")

    def run(self, *args: str) -> tuple[int, bytes, bytes]:
        """Run a command, and return its exit code and output."""
        environment = {"ETCDCTL_ENDPOINTS": self.member.client_url, "PATH": os.environ["PATH"]}
        done = run(args, environment, b"", "/")
        gc.collect()  # otherwise a later test is blamed for the socket left open
        return done

    def hold(self, name: str) -> str:
        """Create the key of a client that holds a lock, and return the key."""
        lease = self("lease", "grant", "3600").split()[1]
        key = f"{name}/{int(lease, 16):x}"
        self("put", key, "", f"--lease={lease}")
        return key

    def json(self, *args: str) -> Any:
        """Run a command with JSON output, and return the parsed value."""
        return json.loads(self(*args))


def started(kind: Kind, factory: pytest.TempPathFactory) -> Iterator[Etcdctl]:
    """Start a new server, and yield an `Etcdctl` for it."""
    with Member(kind, factory.mktemp("member")) as member:
        yield Etcdctl(member.start())
