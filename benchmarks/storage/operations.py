"""Operations on a whole store.  Each checks its result and raises ServerError if it is wrong."""

import contextlib
import hashlib
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO

from google.protobuf.message import Message

from benchmarks.memory import peak_bytes
from benchmarks.storage.bench import MB, Bench
from benchmarks.storage.objects import END, PREFIX, key_of
from benchmarks.storage.servers import DEADLINE_S, Server
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.process import Member, ServerError, tied_to_parent

#: The page size of Kubernetes clients.
PAGE_KEYS = 500
POLL_S = 0.01
#: The flag of a server for `add_member`.
JOINING = "--initial-cluster-state=existing"
_DIGEST_BYTES = 32


def responses(client: BlockingClient, method: str, request: Message) -> Iterator[bytes]:
    """Call `Service/Method` and yield its responses as they arrive."""
    stream = client.open(f"/etcdserverpb.{method}", timeout_s=DEADLINE_S)
    stream.send(request.SerializeToString(), is_last=method != "Watch/Watch")
    while (message := stream.receive()) is not None:
        yield message
    if stream.status is None or not stream.status.is_ok:
        raise ServerError(f"{method}: {stream.status}")


def ask(member: Member, method: str, request: Message) -> bytes:
    """Make a unary call on a new connection and return the response."""
    with BlockingClient([member.client_url]) as client:
        (response,) = responses(client, method, request)
    return response


def retry(member: Member, attempt: Callable[[], object]) -> None:
    """Repeat `attempt` until it succeeds, for as long as `member` is running."""
    began_s = time.monotonic()
    while True:
        try:
            attempt()
        except ServerError:
            waited_s = time.monotonic() - began_s
            if not member.is_running or waited_s > DEADLINE_S:
                raise
            time.sleep(max(POLL_S, waited_s / 100))
        else:
            return


def status(member: Member) -> rpc.StatusResponse:
    """Return a member's revision, Raft term and database size."""
    return rpc.StatusResponse.FromString(ask(member, "Maintenance/Status", rpc.StatusRequest()))


def hash_kv(member: Member) -> int:
    """Return the hash of all retained versions."""
    response = ask(member, "Maintenance/HashKV", rpc.HashKVRequest())
    return rpc.HashKVResponse.FromString(response).hash


def back_up(member: Member, file: BinaryIO | None = None) -> int:
    """Stream a backup as `snapshot save` does, verify its SHA-256 and return its size."""
    digest = hashlib.sha256()
    tail = b""
    size_bytes = 0
    with BlockingClient([member.client_url]) as client:
        for response in responses(client, "Maintenance/Snapshot", rpc.SnapshotRequest()):
            blob = rpc.SnapshotResponse.FromString(response).blob
            data = tail + blob
            digest.update(memoryview(data)[:-_DIGEST_BYTES])
            tail = data[-_DIGEST_BYTES:]
            size_bytes += len(blob)
            if file is not None:
                file.write(blob)
    if digest.digest() != tail:
        raise ServerError("the backup does not match its SHA-256")
    return size_bytes


def add_member(leader: Server, joiner: Server) -> None:
    """Start a learner, so that the leader keeps its quorum, and promote it once it has all data."""
    joiner.peers = [leader.initial_cluster]
    revision = status(leader).header.revision
    add = rpc.MemberAddRequest(peerURLs=[joiner.peer_url], isLearner=True)
    added = rpc.MemberAddResponse.FromString(ask(leader, "Cluster/MemberAdd", add))
    joiner.launch()
    read = rpc.RangeRequest(key=key_of(0), revision=revision, serializable=True)
    retry(joiner, lambda: ask(joiner, "KV/Range", read))
    promote = rpc.MemberPromoteRequest(ID=added.member.ID)
    retry(joiner, lambda: ask(leader, "Cluster/MemberPromote", promote))


def measure_restarts(
    bench: Bench,
    case: str,
    server: Server,
    count: int,
    rounds: int,
    *,
    keys: tuple[bytes, bytes] = (PREFIX, END),
) -> None:
    """Record the time from `kill -9` to the first linearizable read, and the memory after it.

    The range `keys` must then have `count` keys.
    """
    first = rpc.RangeRequest(key=key_of(0))
    every = rpc.RangeRequest(key=keys[0], range_end=keys[1], count_only=True)
    for _ in range(rounds):
        server.kill()
        began_s = time.perf_counter()
        server.launch()
        retry(server, lambda: ask(server, "KV/Range", first))
        bench.record(case, "s to first read", server.kind, time.perf_counter() - began_s)
        with bench.probed(case, server):
            server.wait_until_idle(bench.quiet_s)
        bench.record_memory(case, server)
        bench.record(case, "MB at peak", server.kind, peak_bytes(server.pid) / MB)
    found = rpc.RangeResponse.FromString(ask(server, "KV/Range", every)).count
    if found != count:
        raise ServerError(f"{found:,} keys instead of {count:,} after the restart")


def measure_command(bench: Bench, case: str, server: Server, words: list[str], place: Path) -> None:
    """Run a command in `place` with the server's environment; record its time and peak memory."""
    began_s = time.perf_counter()
    highest_bytes = 0
    output = place / "output"
    with (
        output.open("wb") as log,
        subprocess.Popen(
            tied_to_parent(words), cwd=place, env=server.environment(), stdout=log, stderr=log
        ) as process,
    ):
        # Polled, because the peak in `getrusage` includes this process's memory at the fork.
        while process.poll() is None:
            with contextlib.suppress(ValueError):  # an exiting process reports no memory
                highest_bytes = peak_bytes(process.pid)
            time.sleep(POLL_S)
    if process.returncode:
        raise ServerError(f"{case}: {output.read_text()}")
    bench.record(case, "s", server.kind, time.perf_counter() - began_s)
    bench.record(case, "MB at peak", server.kind, highest_bytes / MB)
