"""Members as users start them, and how long an empty one takes until it is healthy."""

import contextlib
import sys
import time
from pathlib import Path

from tests.harness.client import NotSentError
from tests.harness.process import READY_DEADLINE_S, Kind, Member, ServerError

LOOK_S = 0.005


class UsualMember(Member):
    """Without the tests' short cuts: a process that loads its program, and default timers."""

    is_alone = False

    def arguments(self) -> list[str]:
        words = super().arguments()
        if self.kind is Kind.ETCD:
            return words
        return [str(Path(sys.executable).with_name("etcdpy")), *words[len(self.kind.command()) :]]


def seconds_to_health(member: Member) -> float:
    """Start a member, and return how long it takes until `/health` says so."""
    began_s = time.perf_counter()
    member.launch()
    while time.perf_counter() - began_s < READY_DEADLINE_S:
        with contextlib.suppress(NotSentError, OSError):
            if member.request("GET", "/health").status == 200:
                return time.perf_counter() - began_s
        time.sleep(LOOK_S)
    raise ServerError(f"not healthy\n{member.log_tail()}")
