"""Runs our v2 etcdctl through the interface that the conformance tests use for etcd's."""

import tempfile
from typing import Any

from etcdpy.cli.etcdctl.v2.etcdctl import main
from tests.cli.etcdctl.in_process import run
from tests.conformance.etcdctl_suite import Ctl, Outcome
from tests.harness import commands


class OurCtl(Ctl):
    """Runs commands in this process, except for those that run in the background."""

    program = commands.ETCDCTL

    def run(self, *arguments: str, stdin: str = "") -> Outcome:
        args = self.words(*arguments)[len(self.program) :]
        code, *written = run(args, self.environment, stdin.encode(), tempfile.gettempdir(), main)
        return Outcome(code, *(text.decode("utf-8", "surrogateescape") for text in written))


def node(path: str, value: str = "", end: str = "", **children: Any) -> dict[str, Any]:
    """Return a node as etcd saves it; a directory if it has a child or no value."""
    return {
        "Path": path,
        "CreatedIndex": 4,
        "ModifiedIndex": 4,
        "ExpireTime": end or "0001-01-01T00:00:00Z",
        "Value": value,
        "Children": None if value else children,
    }
