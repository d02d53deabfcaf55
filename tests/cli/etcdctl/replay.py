"""Replays one recorded session, and waits for its long-running commands instead of sleeping."""

import fcntl
import gc
import re
import shlex
import signal
import subprocess
import termios
import time
from argparse import Namespace
from collections.abc import Callable
from typing import Any

import pytest

from etcdpy.cli.etcdctl import etcdutl
from etcdpy.cli.etcdctl.errors import NO_CONNECTION
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.recorded_sessions import (
    MISTYPED,
    REJECTED,
    RELAXED,
    REPLACED,
    SHADOWED,
    UNREACHED,
    WITHOUT_NOTICE,
)
from tests.conformance.v3.etcdctl import LONG_RUN_S, Player, differences, expected, read_steps
from tests.harness import commands
from tests.harness.client import Connection
from tests.harness.process import wait_until

Step = dict[str, Any]
StepId = tuple[str, int]

OURS = shlex.join([*commands.ETCDCTL])
OUR_UTL = "etcdutl"
STEPS = read_steps()
SESSIONS = list(dict.fromkeys(step["session"] for step in STEPS))
#: Commands do not close their sockets; they rely on the process exiting.
OPEN_SOCKETS = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


class _WaitingPlayer(Player):
    """A player whose results do not depend on how fast a command starts."""

    def play(self, step: Step) -> Step:
        is_silent = step.get("lines") == 0 and "args" in step
        self._is_ready = self._readiness_check(step) if is_silent else lambda _: True
        result = super().play(step)
        if self.running and step.get("args", [""])[0] == "get":
            # This reads what a background command writes, which may take a while.
            deadline_s = time.monotonic() + LONG_RUN_S
            while result["stdout"] != step["stdout"] and time.monotonic() < deadline_s:
                time.sleep(0.1)
                result = super().play(step)
        return result

    def wait_lines(self, process: subprocess.Popen[bytes], streams: Any, count: int) -> None:
        super().wait_lines(process, streams, count)
        wait_until(
            lambda: process.poll() is not None or self._is_ready(process),
            LONG_RUN_S,
            f"{process.args} is ready",
        )

    def _readiness_check(self, step: Step) -> Callable[[subprocess.Popen[bytes]], bool]:
        """A command that prints nothing is ready once it has read its input, or has a watch."""
        if "stdin" in step:
            return lambda process: not any(fcntl.ioctl(process.stdin, termios.FIONREAD, bytes(4)))
        before = self._watch_responses()
        return lambda _: self._watch_responses() > before

    def _watch_responses(self) -> float:
        with Connection(self.endpoints[0]) as connection:
            text = connection.request("GET", "/metrics").body.decode()
        pattern = r'^grpc_server_msg_sent_total\{grpc_method="Watch".* (\S+)$'
        return sum(map(float, re.findall(pattern, text, re.MULTILINE)))

    def close(self) -> None:
        """Stop the commands that a failure has left running, and release the ports."""
        for process, *_ in self.running.values():
            process.kill()
            process.wait()
        for one in self.dead:
            one.close()


def _in_process(args: list[str], *rest: Any) -> tuple[int, bytes, bytes]:
    """Run our command in this process. Its arguments still start with the program's own."""
    if args[0] == OUR_UTL:
        return run(args[1:], *rest, main=etcdutl.main)
    return run(args[len(shlex.split(OURS)) :], *rest)


def _allow_for_our_etcdctl(step_id: StepId, wanted: Step, result: Step) -> None:
    """Account for the deliberate differences of our etcdctl, on any server."""
    if step_id in UNREACHED:
        wanted["rc"] = NO_CONNECTION
    if step_id in SHADOWED:
        wanted |= {"rc": 0, "stderr": "", "stdout": result["stdout"]}
    if step_id in MISTYPED:
        wanted |= {"rc": MISTYPED[step_id], "stderr": result["stderr"], "stdout": ""}
    if step_id in WITHOUT_NOTICE:
        wanted["stderr"] = wanted["stderr"].partition("\n")[2].lstrip()
    if step_id in RELAXED:
        wanted |= {"rc": 0, "stderr": result["stderr"], "stdout": result["stdout"]}
    if result.get("stderr", "").startswith("Error: EOF: the input ended in the "):
        result["stderr"] = "Error: EOF\n"  # etcd does not name the incomplete part


def as_since_3_5_28(step_id: StepId) -> Step:
    """Return the parts of a step's result that changed with etcd 3.5.28."""
    error = REJECTED.get(step_id)
    return {"rc": 1, "stdout": "", "stderr": f"Error: {error}\n"} if error else {}


def replay(
    session: str,
    endpoints: list[str],
    known: set[StepId],
    changes: Callable[[StepId], Step] = as_since_3_5_28,
    *,
    ctl: str = OURS,
    utl: str | None = OUR_UTL,
    edition: str = "3.5",
) -> None:
    """Replay a session, and fail with the output of each step that differs from the recording.

    The `known` steps may differ in any way. `changes` returns what to expect of a step instead.
    """
    player = _WaitingPlayer(
        Namespace(
            ctl=ctl, utl=utl, helper="", endpoint=",".join(endpoints), patience=0.3, dead_port=0
        )
    )
    if ctl == OURS:
        player.run = _in_process
    # A background job ignores SIGINT, and the commands would inherit that.
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    found = []
    try:
        # Every recorded session but the first started with a compacted history. etcd keeps the
        # hash of a compaction's revision, so revision 1 would not do for `endpoint hashkv --rev=1`.
        for args in (["put", "key", "value"], ["compaction", "2"]):
            player.run([*player.ctl, *args], player.env({}), b"", ".")
        player.begin(session)
        for step in STEPS:
            if step["session"] != session or (step.get("program") == "etcdutl" and not utl):
                continue
            step_id = (session, step["step"])
            wanted = expected(step, edition) | changes(step_id)
            if ctl == OURS and step_id in REPLACED:
                result = player.play(step | {"args": REPLACED[step_id]})
            else:
                result = player.play(step)
            if ctl == OURS:
                _allow_for_our_etcdctl(step_id, wanted, result)
            lines = differences(wanted, result)
            if lines and "defect" not in step and step_id not in known:
                found += [f"{session} {step['step']}: {shlex.join(step.get('args', []))}", *lines]
        player.clean()
        player.dir.cleanup()
    finally:
        player.close()
        signal.signal(signal.SIGINT, handler)
        gc.collect()  # otherwise a later test is blamed for the sockets left open
    if found:
        pytest.fail("\n".join(found), pytrace=False)
