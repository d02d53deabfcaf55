"""The load of Kubernetes' API servers, on members that run as kubeadm starts them.

`kubernetes.go` sends the requests with etcd's Go client, and verifies the responses and events.
"""

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.contenders import Contender
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.throughput import told
from benchmarks.units import cpu_us
from benchmarks.v3.mutual_tls import Certificates, TlsMember
from benchmarks.wrk import Load
from tests.harness import go
from tests.harness.ports import free_port
from tests.harness.process import ROOT, Member, ServerError, tied_to_parent

PROGRAM = ROOT / "build" / "kubernetes-load"
SIZES = (1, 3)
#: Operations a second.  At 0, the generator keeps 64 operations in flight.
RATES = {"busy": 0, "paced": 500}
KUBEADM_FLAGS = (
    "--snapshot-count=10000",
    "--experimental-initial-corrupt-check=true",
    "--experimental-watch-progress-notify-interval=5s",
)
#: At the paced rate, a round of this length has exactly one list of all pods.
ROUND_MIN_S = 4
WARM_UP_S = 2
#: Work that a server defers for this long, such as etcd's commit, still counts toward its round.
SETTLE_S = 0.2


class Generator(contextlib.ExitStack):
    """The process that sends the load.  Its methods raise ServerError if it has found an error."""

    def __init__(self, members: Sequence[Member], files: Sequence[object] = ("", "", "")) -> None:
        """`files` are the CA, the certificate and the key, for members that use TLS."""
        super().__init__()
        self._members = members
        self._words = [str(PROGRAM), *map(str, files), *(one.client_url for one in members)]

    def start(self) -> None:
        """Start the process, and wait until it has created the objects."""
        self._process = self.enter_context(
            subprocess.Popen(
                tied_to_parent(self._words),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
        )
        self.callback(self._process.kill)
        self._read_line()

    def run(self, seconds: float, rate: int, *, compacts: bool = True) -> tuple[int, list[int]]:
        """Run one round.  Return its duration and each operation's latency, in microseconds."""
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # reading reports that the generator has ended
            os.write(self._process.stdin.fileno(), f"{seconds} {rate} {compacts:d}\n".encode())
        duration_us, *times_us = map(int, self._read_line().split())
        return duration_us, times_us

    def _read_line(self) -> str:
        assert self._process.stdout is not None
        line: str = self._process.stdout.readline()
        if not line:
            logs = "\n".join(member.log_tail() for member in self._members)
            raise ServerError(f"the Kubernetes load failed\n{logs}")
        return line


class LoadedCluster(contextlib.ExitStack):
    """A new cluster with Kubernetes' objects, and the generator that is connected to it."""

    def __init__(self, contender: Contender, size: int, made: Certificates) -> None:
        super().__init__()
        self.name = contender.name
        self._made = made
        parent = made.files.authority.directory
        place = Path(self.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        self.members = [
            TlsMember(contender.kind, place / f"m{n}", made.files, f"m{n}") for n in range(size)
        ]
        for member in self.members:
            metrics = f"--listen-metrics-urls=http://127.0.0.1:{free_port()}"
            member.options = (*member.options, *KUBEADM_FLAGS, metrics)
            member.peers = [f"{each.name}={each.peer_url}" for each in self.members]
            member.sources = contender.sources

    def start(self) -> None:
        """Start the members, and wait until the generator has created the objects."""
        for member in self.members:
            self.enter_context(member).launch()
        for member in self.members:
            member.wait_ready()
        files = self._made.files.authority.path, self._made.user.cert, self._made.user.key
        self._generator = self.enter_context(Generator(self.members, files))
        self._generator.start()

    def run(self, seconds: float, rate: int) -> tuple[Load, list[float]]:
        """Run one round.  Return its result, and each member's CPU microseconds per operation.

        Raises: ServerError if a request failed, or a response or an event was wrong.
        """
        before_us = list(map(cpu_us, self.members))
        duration_us, times_us = self._generator.run(seconds, rate)
        time.sleep(SETTLE_S)
        used_us = [cpu_us(one) - us for one, us in zip(self.members, before_us, strict=True)]
        return Load.of(times_us, duration_us, 0), [us / len(times_us) for us in used_us]


def case_name(mode: str, size: int) -> str:
    """Return the name under which a case's samples are saved."""
    return f"Kubernetes, {mode}, {size} member{'s' * (size > 1)}"


def build() -> None:
    """Compile the generator."""
    go.build(Path(__file__).with_suffix(".go"), PROGRAM)


def measure(plan: Plan) -> Iterator[Sample]:
    """Measure each of the loads on a cluster of each size."""
    if not go.has_client():
        print(f"no Kubernetes load: {go.MISSING}")
        return
    build()
    with tempfile.TemporaryDirectory(dir=plan.directory) as place:
        made = Certificates(Path(place))
        for size in SIZES:
            chosen = [mode for mode in RATES if plan.selects(case_name(mode, size))]
            if not chosen:
                continue
            with contextlib.ExitStack() as stack:
                clusters = [
                    stack.enter_context(LoadedCluster(one, size, made)) for one in plan.contenders
                ]
                for cluster in clusters:
                    cluster.start()
                for mode in chosen:
                    yield from _measure_case(case_name(mode, size), clusters, RATES[mode], plan)


def _measure_case(
    case: str, clusters: Sequence[LoadedCluster], rate: int, plan: Plan
) -> Iterator[Sample]:
    print(f"  {case}", file=sys.stderr, flush=True)
    for cluster in clusters:  # this also compacts the history that the previous case has left
        cluster.run(WARM_UP_S, rate)
    loads: dict[str, list[Load]] = {cluster.name: [] for cluster in clusters}
    for _ in range(plan.rounds):
        for cluster in clusters:
            load, members_us = cluster.run(max(plan.seconds, ROUND_MIN_S), rate)
            loads[cluster.name].append(load)
            yield Sample(case, "cpu us each", cluster.name, sum(members_us))
    for name, found in loads.items():
        yield from told(case, name, found)
