"""The exact CPU time of a server, and the cores that it may run on."""

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path

from tests.harness.process import Member


def cpu_s(member: Member) -> float:
    """Return the CPU time of all threads.  /proc rounds it to 10 ms, which is 1 % of a second."""
    # The ID that clock_getcpuclockid(3) returns on Linux; Python does not have that function.
    return time.clock_gettime(~member.pid << 3 | 2)


def pin(member: Member, cores: set[int]) -> None:
    """Restrict all threads of a running server to these cores."""
    for thread in Path(f"/proc/{member.pid}/task").iterdir():
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), cores)


@contextlib.contextmanager
def sharing_a_core(members: list[Member]) -> Iterator[None]:
    """Run the servers on one core, and the programs that the block starts on the other cores."""
    cores = os.sched_getaffinity(0)
    shared = {max(cores)}
    for member in members:
        pin(member, shared)
    os.sched_setaffinity(0, cores - shared or shared)
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)
        for member in members:
            pin(member, cores)
