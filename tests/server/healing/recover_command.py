"""Runs `etcdpy recover`."""

import io
from contextlib import redirect_stderr, redirect_stdout
from unittest.mock import patch

from etcdpy.cli.common import command
from etcdpy.cli.recover.command import COMMAND
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

#: A survivor needs a moment to notice that the others are gone.
PASSING = ("if it has only just failed", "the cluster has changed")


def run_here(_member, *arguments, typed=""):
    """Like `run` for `recover`, but without the cost of a process."""
    output = io.StringIO()
    stdin = io.TextIOWrapper(io.BytesIO(typed.encode()))
    with redirect_stdout(output), redirect_stderr(output), patch("sys.stdin", stdin):
        return command.run(COMMAND, arguments, lambda _flags: None), output.getvalue()


def recover(member, *flags, typed="", runner=run_here):
    results = []

    def is_settled():
        results.append(runner(member, "recover", str(member.data_dir), *flags, typed=typed))
        return not any(text in results[-1][1] for text in PASSING)

    wait_until(is_settled, DEADLINE_S, "the survivor notices that the others are gone")
    return results[-1]
