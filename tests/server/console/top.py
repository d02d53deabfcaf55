"""Runs `etcdctl top` as a script would, and waits until it shows the hammer."""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.harness.process import Member, ServerError, tied_to_parent, wait_until
from tests.server.console.traffic import DEADLINE_S, HAMMER_ADDRESS, HAMMER_PREFIX


def read(member: Member) -> dict[str, Any]:
    """Return the report that `etcdctl top -w json` prints.  Raises: ServerError."""
    program = str(Path(sys.executable).with_name("etcdctl"))
    done = subprocess.run(
        tied_to_parent(
            [program, f"--endpoints={member.client_url}", "top", "--limit=100", "-w", "json"]
        ),
        capture_output=True,
        text=True,
        env=member.environment(),
        timeout=DEADLINE_S,
        check=False,
    )
    if done.returncode:
        raise ServerError(f"etcdctl top: {done.stderr}")
    return json.loads(done.stdout)


def is_hammer_first(report: dict[str, Any]) -> bool:
    """Return whether the hammer is the first client, and its prefix the first prefix."""
    first = [row["name"] for row in report["clients"][:1]]
    first += [row["prefix"] for row in report["prefixes"][:1]]
    return first == [HAMMER_ADDRESS, HAMMER_PREFIX]


def seconds_until(condition: Callable[[], bool], began_s: float, what: str) -> float:
    """Wait for a condition, and return the time since `began_s` of `time.perf_counter`."""
    wait_until(condition, DEADLINE_S, what)
    return time.perf_counter() - began_s
