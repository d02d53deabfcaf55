"""Clients that write without a pause, each to its own keys, and check what was applied.

A workload is one kind of request, so that every kind is in flight when the leader fails.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial

from google.protobuf.message import Message

from etcdpy.pb import lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.background import Background
from tests.harness.cluster import UNANSWERED
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.integration.failover.client import Client, RequestError

CLIENT_COUNT = 16
LEASE_TTL_S = 3_600


class Workload(Background):
    """A client that repeats `_round` in a thread, until the block ends or a request fails."""

    def __init__(self, client: Client, number: int) -> None:
        super().__init__()
        self.client = client
        self.number = number
        self.name = f"{type(self).__name__}-{number}"
        self.path = f"/v2/keys/{self.name}"
        self.key = self.name.encode()
        self.round_count = 0  # the completed ones
        self.v2_change_count = 0  # by how much the acknowledged writes raise the index
        self.v3_change_count = 0  # by how much they raise the revision
        self.longest_s = 0.0
        self.failure = ""
        self._prepare()

    def _prepare(self) -> None:
        """Create what the rounds need."""

    def _round(self) -> None:
        """Make a few requests. Raises: AssertionError if a response shows a wrong state."""
        raise NotImplementedError

    def check(self) -> None:
        """Check the state that the rounds have left."""

    def _run(self) -> None:
        try:
            while not self._ending.is_set():
                self._round()
                self.round_count += 1
        except Exception as error:  # the test reports it
            self.failure = f"{self.name}: {error!r}"

    @contextmanager
    def _timed(self) -> Iterator[None]:
        began_s = time.monotonic()
        try:
            yield
        finally:
            self.longest_s = max(self.longest_s, time.monotonic() - began_s)

    def _write(self, method: str, **form: str) -> dict:
        with self._timed():
            response = self.client.request(method, self.path, form or None)
        self.v2_change_count += 1
        return response.json()

    def _call(self, method: str, request: Message, *, is_change: bool = True) -> Message:
        with self._timed():
            response = self.client.call(method, request)
        self.v3_change_count += is_change
        return response


class Put(Workload):
    """Each PUT must replace the node that the previous one has reported."""

    def _prepare(self) -> None:
        self._node = self._write("PUT", value="first")["node"]

    def _round(self) -> None:
        event = self._write("PUT", value=str(self.round_count))
        assert event["prevNode"] == self._node, (event, self._node)
        self._node = event["node"]

    def check(self) -> None:
        assert self.client.request("GET", f"{self.path}?quorum=true").json()["node"] == self._node


class Post(Workload):
    def _round(self) -> None:
        self._write("POST", value=str(self.round_count))

    def check(self) -> None:
        expected = [str(number) for number in range(self.round_count)]
        assert self.client.read_values(self.path) == expected


class Delete(Workload):
    """A late copy of either write would make the other one fail."""

    def _round(self) -> None:
        self._write("PUT", value="1", prevExist="false")
        self._write("DELETE")


class CompareAndSwap(Workload):
    def _prepare(self) -> None:
        self._write("PUT", value="0")

    def _round(self) -> None:
        self._write("PUT", value=str(self.round_count + 1), prevValue=str(self.round_count))

    def check(self) -> None:
        node = self.client.request("GET", f"{self.path}?quorum=true").json()["node"]
        assert node["value"] == str(self.round_count)


class QuorumRead(Workload):
    def _prepare(self) -> None:
        self._node = self._write("PUT", value="1")["node"]

    def _round(self) -> None:
        with self._timed():
            response = self.client.request("GET", f"{self.path}?quorum=true")
        assert response.json()["node"] == self._node


class V3Put(Workload):
    def _round(self) -> None:
        self._call("KV/Put", rpc.PutRequest(key=self.key, value=b"1"))

    def check(self) -> None:
        assert self.client.read_version(self.key) == self.round_count


class Txn(V3Put):
    """Both branches write, so a second copy raises the version too."""

    def _round(self) -> None:
        put = rpc.RequestOp(request_put=rpc.PutRequest(key=self.key, value=b"1"))
        is_next = rpc.Compare(target=rpc.Compare.VERSION, key=self.key, version=self.round_count)
        request = rpc.TxnRequest(compare=[is_next], success=[put], failure=[put])
        assert self._call("KV/Txn", request).succeeded


class Lease(Workload):
    """It always uses the same ID, so a late copy of either call would make the other one fail."""

    def _round(self) -> None:
        grant = rpc.LeaseGrantRequest(ID=self.number, TTL=LEASE_TTL_S)
        self._call("Lease/LeaseGrant", grant, is_change=False)
        self._call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=self.number), is_change=False)

    def check(self) -> None:
        leases = self.client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases
        assert self.number not in [lease.ID for lease in leases]


class Lock(Workload):
    def _prepare(self) -> None:
        grant = rpc.LeaseGrantRequest(ID=self.number, TTL=LEASE_TTL_S)
        self._call("Lease/LeaseGrant", grant, is_change=False)

    def _round(self) -> None:
        request = lock_pb2.LockRequest(name=self.key, lease=self.number)
        self._held_key = self._call("Lock/Lock", request).key
        self._call("Lock/Unlock", lock_pb2.UnlockRequest(key=self._held_key))

    def check(self) -> None:
        assert self.client.read_version(self._held_key) == 0


class Login(Workload):
    def _round(self) -> None:
        with self._timed():
            self.client.log_in()

    def check(self) -> None:
        self.client.read_revision()  # the last token is valid


class Persistent(Workload):
    """Continues after a failure, as a client must beside a release that resends nothing."""

    def _prepare(self) -> None:
        self.acknowledged: list[str] = []

    def _round(self) -> None:
        value = str(self.round_count)
        try:
            self._send(value)
        except (RequestError, *UNANSWERED):
            return
        self.acknowledged.append(value)

    def _send(self, value: str) -> None:
        raise NotImplementedError

    def read_applied(self, reader: Client) -> list[str]:
        """Return each value as often as it was applied."""
        raise NotImplementedError


class PersistentPost(Persistent):
    def _send(self, value: str) -> None:
        self._write("POST", value=value)

    def read_applied(self, reader: Client) -> list[str]:
        return reader.read_values(self.path)


class PersistentV3Put(Persistent):
    def _send(self, value: str) -> None:
        self._call("KV/Put", rpc.PutRequest(key=f"{self.name}/{value}".encode()))

    def read_applied(self, reader: Client) -> list[str]:
        request = rpc.RangeRequest(key=self.key + b"/", range_end=self.key + b"0")
        applied = []
        for kv in reader.call("KV/Range", request).kvs:
            value = kv.key.decode().rpartition("/")[2]
            applied += [value] * kv.version
        return applied


V2 = (Put, Post, Delete, CompareAndSwap, QuorumRead)
V3 = (V3Put, Txn, Lease, Lock, Login)


def make_workloads(
    kinds: Sequence[type[Workload]], connect: Callable[[int], Client]
) -> list[Workload]:
    """Return `CLIENT_COUNT` workloads. `connect` returns the client for a workload's number."""
    numbers = range(1, CLIENT_COUNT + 1)
    return [kinds[number % len(kinds)](connect(number), number) for number in numbers]


@contextmanager
def running(workloads: Sequence[Workload]) -> Iterator[None]:
    """Run the workloads from shortly before the block until each has made progress after it."""
    with ExitStack() as threads:
        for workload in workloads:
            threads.enter_context(workload)
        wait_for_rounds(workloads)
        yield
        wait_for_rounds(workloads)


def wait_for_rounds(workloads: Sequence[Workload]) -> None:
    """Wait until each workload has failed, or has completed a round that began after this call."""
    goals = [(workload, workload.round_count + 2) for workload in workloads]
    for workload, goal in goals:
        wait_until(partial(_has_reached, workload, goal), DEADLINE_S, f"rounds of {workload.name}")


def _has_reached(workload: Workload, round_count: int) -> bool:
    return workload.round_count >= round_count or bool(workload.failure)
