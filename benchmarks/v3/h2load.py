"""The load generator for v3: h2load, from the distribution's packages, with one call's bytes.

It costs little beside its system calls, where a gRPC client costs more than a server.  It knows
nothing of gRPC: a call that was refused is one whose answer has no message.
"""

import re
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks.wrk import Load
from etcdpy.http.grpc.messages import pack
from tests.harness.process import tied_to_parent

_FIELDS = ("content-type: application/grpc", "te: trailers")
#: It writes a line for each call, which on a disk would take from what is measured.
_MEMORY = Path("/dev/shm")
_DATA = re.compile(r"\((\d+)\) data$", re.MULTILINE)
#: The fewest bytes of an answer: the head of its message, and the ids of cluster and member.
_ANSWER_BYTES = 25


def run(url: str, message: bytes, clients: int, seconds: int, at_once: int = 1) -> Load:
    """Have `clients` connections make one call again and again, and return what they saw."""
    extent = ["--duration", str(seconds), "--max-concurrent-streams", str(at_once)]
    return _run(url, [message], clients, extent)


def make(url: str, message: bytes, clients: int, calls: int) -> Load:
    """Make so many calls."""
    return stream(url, [message], clients, calls)


def stream(url: str, messages: Sequence[bytes], clients: int, calls: int) -> Load:
    """Make so many calls of several messages, each of which is answered."""
    return _run(url, messages, min(clients, calls), ["--requests", str(calls)])


def _run(url: str, messages: Sequence[bytes], clients: int, extent: list[str]) -> Load:
    with tempfile.TemporaryDirectory(dir=_MEMORY if _MEMORY.is_dir() else None) as place:
        body = Path(place, "body")
        log = Path(place, "log")
        body.write_bytes(b"".join(map(pack, messages)))
        words = ["h2load", "--clients", str(clients), *extent]
        words += ["--data", str(body), "--log-file", str(log)]
        for field in _FIELDS:
            words += ["--header", field]
        done = subprocess.run(
            tied_to_parent([*words, url]), stdout=subprocess.PIPE, text=True, check=True
        )
        return parse(done.stdout, log.read_text(), len(messages))


def parse(output: str, log: str, answers: int = 1) -> Load:
    """Return what a run of calls with so many answers has shown.

    `log` has a line for each call: when it began, its status, how long it took, in microseconds.
    """
    data = _DATA.search(output)
    if data is None or not log:
        raise ValueError(f"h2load said something else: {output}")
    numbers = list(map(int, log.split()))
    begins_us = numbers[::3]
    statuses = numbers[1::3]
    times_us = numbers[2::3]
    duration_us = begins_us[-1] + times_us[-1] - min(begins_us)
    answered = min(statuses.count(200), int(data[1]) // (_ANSWER_BYTES * answers))
    return Load.of(times_us, duration_us, len(times_us) - answered)
