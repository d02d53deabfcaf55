"""Thousands of Go clients connect with mutual TLS at once, as after a member's restart."""

import contextlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.units import cpu_us
from benchmarks.v3.mutual_tls import Certificates, TlsMember
from tests.harness import go
from tests.harness.client import Connection
from tests.harness.process import ROOT, ServerError, tied_to_parent

PROGRAM = ROOT / "build" / "reconnects-load"
#: As in reconnects.go.
WATCHES_EACH = 10
_DEADLINE_S = 120
_PROBE_INTERVAL_S = 0.05


def measure(plan: Plan) -> Iterator[Sample]:
    """Each round starts a new member of each contender."""
    if not go.has_client():
        print(f"no reconnects: {go.MISSING}")
        return
    count = plan.watchers // WATCHES_EACH
    case = f"{count:,} new connections with {WATCHES_EACH} watches each"
    if not plan.selects(case):
        return
    go.build(Path(__file__).with_suffix(".go"), PROGRAM)
    with tempfile.TemporaryDirectory(dir=plan.directory) as place:
        made = Certificates(Path(place))
        for number in range(plan.rounds):
            for contender in plan.contenders:
                print(f"  {case}, {contender.name}", file=sys.stderr, flush=True)
                directory = Path(place, f"{contender.name}-{number}")
                with TlsMember(contender.kind, directory, made.files, "m0") as member:
                    member.sources = contender.sources
                    member.start()
                    for unit, value in run_round(member, made, count).items():
                        yield Sample(case, unit, contender.name, value)


def run_round(member: TlsMember, made: Certificates, count: int) -> dict[str, float]:
    """Return the figures by their unit. Meanwhile, another client keeps connecting."""
    files = made.files.authority.path, made.user.cert, made.user.key
    words = [str(PROGRAM), *map(str, files), member.client_url, str(count)]
    before_us = cpu_us(member)
    with subprocess.Popen(tied_to_parent(words), stdout=subprocess.PIPE, text=True) as load:
        probes_s = [_probe(member)]
        while load.poll() is None:
            time.sleep(_PROBE_INTERVAL_S)
            probes_s.append(_probe(member))
        output, _ = load.communicate()
    if load.returncode:
        raise ServerError(f"the clients have failed\n{member.log_tail()}")
    return {
        "s until all are served": float(output),
        "cpu us each": (cpu_us(member) - before_us) / count,
        "s for another client, at most": max(probes_s),
    }


def _probe(member: TlsMember) -> float:
    """Return how long a request on a new connection takes."""
    began_s = time.monotonic()
    with contextlib.closing(Connection(member.client_url, _DEADLINE_S, member.tls)) as connection:
        connection.request("GET", "/version")
    return time.monotonic() - began_s
