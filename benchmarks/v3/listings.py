"""What `etcdctl` needs to read a million keys of the v3 API: seconds, and memory at its peak.

One member has the keys, and each command reads them all to nowhere.  The figures are those of
the commands: beside ours stands etcd's own, which only has `get`.
"""

import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.memory import MIB
from benchmarks.samples import Sample
from benchmarks.v3.caller import pour
from benchmarks.v3.versions import PREFIX, transactions
from tests.harness.originals import find_original
from tests.harness.process import Kind, Member

COMMANDS = (("get", "--prefix"), ("export",), ("ls",), ("count",))
DEADLINE_S = 600
#: The kernel keeps the peak: what is missed is what a command still takes in its last moment.
LOOK_EVERY_S = 0.01


def measure(member: Member, kinds: Sequence[Kind], keys: int) -> Iterator[Sample]:
    """Load the keys and run each command once; `kinds` says whose."""
    pour(member, "Txn", transactions(keys))
    for words in COMMANDS:
        for kind in kinds:
            program = _program(kind)
            if program and (kind is Kind.ETCDPY or words[0] == "get"):
                case = f"{keys:,} keys: etcdctl {' '.join(words)}"
                print(f"  {case}, {kind}", file=sys.stderr, flush=True)
                yield from _run(member, case, kind, [*program, *words, PREFIX.decode()])


def _program(kind: Kind) -> list[str]:
    """Return the words that start an etcdctl; none if it is not installed."""
    if kind is Kind.ETCDPY:
        return [sys.executable, "-m", "etcdpy.cli.etcdctl"]
    found = find_original("etcdctl")
    return [found] if found else []


def _run(member: Member, case: str, kind: Kind, words: list[str]) -> Iterator[Sample]:
    began_s = time.perf_counter()
    process = subprocess.Popen(
        [*words, f"--endpoints={member.client_url}", f"--command-timeout={DEADLINE_S}s"],
        env=member.environment(),
        stdout=subprocess.DEVNULL,
    )
    peak_bytes = 0
    while process.poll() is None:
        peak_bytes = _peak_bytes(process.pid) or peak_bytes
        time.sleep(LOOK_EVERY_S)
    took_s = time.perf_counter() - began_s
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, words)
    yield Sample(case, "s", kind, took_s)
    yield Sample(case, "MiB at peak", kind, peak_bytes / MIB)


def _peak_bytes(pid: int) -> int:
    """Return the most memory that a process had so far; 0 if it has just ended."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmHWM:"):
            return int(line.split()[1]) * 1024
    return 0
