"""What clients of the surviving members see when the leader fails: errors, and the longest write.

The clients are already writing when the leader fails, because the writes that are on their way to
it are the ones that can be lost. A round lasts until each of those has succeeded or failed.
"""

import contextlib
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import psutil

from benchmarks.http_client import HttpClient, Request
from benchmarks.samples import Sample
from tests.harness.background import Background
from tests.harness.cluster import UNANSWERED, Cluster
from tests.harness.process import Member, ServerError, wait_until

CLIENTS = 16
WARM_WRITES = 20  # of each client
DEADLINE_S = 60.0
SETTLE_S = 1.0  # more than the election timers' lower bound: nothing of the round before is left
KEY = "/v2/keys/whole"
FAILED_UNIT = "failed writes"
#: The time of the longest write, whether it succeeded or failed.
LONGEST_UNIT = "ms"
_FORM = b"value=" + b"v" * 256


class Case(NamedTuple):
    """A way to lose the leader. `fail` returns once the leader no longer works."""

    name: str
    label: str  # in the published table
    fail: Callable[[Member], object]


class Write(NamedTuple):
    """A finished write. The times are from `time.perf_counter`."""

    began_s: float
    ended_s: float
    is_acknowledged: bool


class Outcome(NamedTuple):
    """What all clients saw in one round."""

    failed_writes: int
    longest_s: float


class Writer(Background):
    """A client that keeps its connection, sends one PUT after the other, and never retries."""

    def __init__(self, port: int, key: str) -> None:
        super().__init__()
        self.writes: list[Write] = []  # in order; another thread may read it at any time
        self._port = port
        self._request = Request(f"/v2/keys/failover/{key}", _FORM, "PUT")
        self._client: HttpClient | None = None

    def has_written_since(self, since_s: float) -> bool:
        """Return whether the latest write began after `since_s` and succeeded."""
        if not self.writes:
            return False
        latest = self.writes[-1]
        return latest.is_acknowledged and latest.began_s > since_s

    def _run(self) -> None:
        while not self._ending.is_set():
            began_s = time.perf_counter()
            is_acknowledged = self._put()
            self.writes.append(Write(began_s, time.perf_counter(), is_acknowledged))

    def _put(self) -> bool:
        try:
            if self._client is None:
                self._client = HttpClient(self._port, None, {})
            self._client.call(self._request)
        except (ServerError, OSError):
            self._disconnect()  # The rest of this response must not answer the next write.
            return False
        return True

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _ended(self) -> None:
        self._disconnect()


def _freeze(member: Member) -> None:
    """Silence a member without closing its connections, as a power cut does."""
    member.send_signal(signal.SIGSTOP)
    process = psutil.Process(member.pid)
    wait_until(lambda: process.status() == psutil.STATUS_STOPPED, DEADLINE_S, "a frozen leader")


CASES = (
    Case("leader killed, 16 clients", "Is killed with `kill -9`", Member.kill),
    Case("leader silent, 16 clients", "Falls silent, as in a power cut", _freeze),
    Case("leader stopped, 16 clients", "Is stopped with SIGTERM", Member.stop),
)


def measure(case: Case, clusters: Sequence[Cluster], rounds: int) -> Iterator[Sample]:
    """Let the leaders of the clusters fail by turns."""
    print(f"  {case.name}", file=sys.stderr, flush=True)
    for _ in range(rounds):
        for cluster in clusters:
            outcome = _run_round(case, cluster)
            yield Sample(case.name, FAILED_UNIT, cluster.kind, outcome.failed_writes)
            yield Sample(case.name, LONGEST_UNIT, cluster.kind, outcome.longest_s * 1000)


def summarize(writes: Sequence[Write], failure_s: float) -> Outcome:
    """Return the outcome of the writes that had not ended when the leader began to fail."""
    affected = [write for write in writes if write.ended_s >= failure_s]
    failed_writes = sum(not write.is_acknowledged for write in affected)
    longest_s = max(write.ended_s - write.began_s for write in affected)
    return Outcome(failed_writes, longest_s)


def _run_round(case: Case, cluster: Cluster) -> Outcome:
    leader = cluster.leader()
    ports = [member.client_port for member in cluster.members if member is not leader]
    writers = [Writer(ports[number % len(ports)], str(number)) for number in range(CLIENTS)]
    with contextlib.ExitStack() as stack:
        for writer in writers:
            stack.enter_context(writer)
        _wait_until_warm(writers)
        failure_s = time.perf_counter()
        case.fail(leader)
        _wait_until_recovered(writers, time.perf_counter())
    leader.kill()  # A frozen leader still exists.
    _make_whole(cluster, leader)
    return summarize([write for writer in writers for write in writer.writes], failure_s)


def _wait_until_warm(writers: Sequence[Writer]) -> None:
    def are_warm() -> bool:
        return all(len(writer.writes) >= WARM_WRITES for writer in writers)

    wait_until(are_warm, DEADLINE_S, "writes before the failure")


def _wait_until_recovered(writers: Sequence[Writer], since_s: float) -> None:
    def have_recovered() -> bool:
        return all(writer.has_written_since(since_s) for writer in writers)

    wait_until(have_recovered, DEADLINE_S, "a write of each client after the failure")


def _make_whole(cluster: Cluster, member: Member) -> None:
    """Start the member that ended and return when all three take part again."""
    member.start()
    wait_until(lambda: _is_whole(cluster), DEADLINE_S, "a whole cluster")
    time.sleep(SETTLE_S)


def _is_whole(cluster: Cluster) -> bool:
    """Tell whether a write through each member is acknowledged and all have applied the same."""
    try:
        for member in cluster.members:
            if member.request("PUT", KEY, {"value": member.name}).status >= 300:
                return False
        return len({member.request("GET", KEY).index for member in cluster.members}) == 1
    except UNANSWERED:
        return False
