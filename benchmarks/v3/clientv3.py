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
from tests.harness.process import ROOT, tied

PROGRAM = ROOT / "build" / "clientv3-load"


def cases(suffix: str = "", *tls: str) -> list[Case]:
    """Return Range and Put; none, and a word of it, where the client is not installed.

    `tls` is the files of the CA, the certificate and its key.
    """
    if not go.has_client():
        print(f"no calls by Go's client: {go.MISSING}")
        return []
    go.build(Path(__file__).with_suffix(".go"), PROGRAM)
    return [
        Case(f"{one} by Go's client{suffix}", MANY, partial(_run, one, tls))
        for one in ("Range", "Put")
    ]


def _run(method: str, tls: tuple[str, ...], url: str, clients: int, seconds: int) -> Load:
    words = [
        str(PROGRAM),
        url,
        method,
        KEY.decode(),
        PUT.value.decode(),
        str(clients),
        str(seconds),
        *tls,
    ]
    errors, *times_us = map(int, subprocess.check_output(tied(words)).split())
    return Load.of(times_us, seconds * 1_000_000, errors)
