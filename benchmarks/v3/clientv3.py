"""Load by Go's own client, which most programs use.

A call costs it as much as it costs etcd, and on the same processors: that hides much of any
difference in calls a second, but none in the server's processor time.
"""

import subprocess
from functools import partial
from pathlib import Path

from benchmarks.v3.calls import KEY, MANY, PUT, Case
from benchmarks.wrk import Load
from tests.harness import go
from tests.harness.process import ROOT, tied_to_parent

PROGRAM = ROOT / "build" / "clientv3-load"


def cases() -> list[Case]:
    """Return single calls and 1,000 watchers of one key; none without the client."""
    if not _build():
        return []
    watch = partial(_run, "Watch")
    return [
        *(
            Case(f"{one} by Go's client", MANY, partial(_run, one))
            for one in ("Range", "Put", "Txn", "KeepAlive")
        ),
        *(Case("Events for 1,000 watchers by Go's client", one, watch) for one in (100, 1000)),
    ]


def _build() -> bool:
    if not go.has_client():
        print(f"no calls by Go's client: {go.MISSING}")
        return False
    go.build(Path(__file__).with_suffix(".go"), PROGRAM)
    return True


def _run(method: str, url: str, clients: int, seconds: int) -> Load:
    words = [
        str(PROGRAM),
        url,
        method,
        KEY.decode(),
        PUT.value.decode(),
        str(clients),
        str(seconds),
    ]
    errors, duration_us, *times_us = map(
        int, subprocess.check_output(tied_to_parent(words)).split()
    )
    return Load.of(times_us, duration_us, errors)
