"""Clients that hold keys by leases under faults: who renews in time keeps its key.

Each key has a lease of its own and no other end than that.  What a member has acknowledged counts
from when it was asked.
"""

import random
import threading
import time
from collections.abc import Sequence

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_connection import Status
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.integration.revisions import Ask, History
from tests.integration.sessions import Targets
from tests.integration.v3_calls import note_answer
from tests.integration.v3_sessions import UNKNOWN, is_refused

FOLDER = b"l/"
#: The least that members with the default timers grant is 2 s.
TTL_S = 1
PATIENCE_S = 3.0
GONE = Status(Code.NOT_FOUND, "etcdserver: requested lease not found")
RENEWALS_MAX = 4


class LeaseSession(threading.Thread):
    """One client that has one lease after the other."""

    def __init__(
        self, name: str, history: History, targets: Targets, ending: threading.Event, seed: str
    ) -> None:
        super().__init__(name=name, daemon=True)
        self._history = history
        self._targets = targets
        self._ending = ending
        self._random = random.Random(seed)
        self._count = 0

    def run(self) -> None:
        while not self._ending.wait(self._random.random() * 0.1):
            target = self._random.choice(self._targets())
            with BlockingClient([target.url]) as client:
                self._hold(client)

    def _hold(self, client: BlockingClient) -> None:
        """Have a lease with a key, renew it some times, and leave it or revoke it."""
        self._count += 1
        name, lease_id = f"{self.name}.{self._count}".encode(), self._random.getrandbits(62)
        key, asked_s = FOLDER + name, time.monotonic()
        data = self._call(client, "LeaseGrant", rpc.LeaseGrantRequest(TTL=TTL_S, ID=lease_id))
        if data is None:
            return
        ttl_s = rpc.LeaseGrantResponse.FromString(data).TTL
        self._history.hold(key, asked_s + ttl_s)
        if not self._put(client, key, name, lease_id):
            return
        for _ in range(self._random.randrange(RENEWALS_MAX)):
            if self._ending.wait(ttl_s * self._random.uniform(0.1, 0.9)):
                return
            if not self._renew(client, key, lease_id):
                return
        if self._random.random() < 0.3:
            self._history.hold(key, 0.0)
            self._call(client, "LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease_id))

    def _put(self, client: BlockingClient, key: bytes, value: bytes, lease_id: int) -> bool:
        call = self._history.call(Ask.PUT, key, value)
        put = rpc.PutRequest(key=key, value=value, lease=lease_id, prev_kv=True)
        message = put.SerializeToString()
        answer = client.call("/etcdserverpb.KV/Put", message, timeout_s=PATIENCE_S)
        if answer.status.is_ok:
            note_answer(self._history, call, answer.message)
            return True
        if answer.status == GONE:
            self._blame_early_end(key)
        if answer.status in (GONE, *self._history.rejections) or is_refused(answer.status):
            self._history.withdraw(call)
        elif answer.status.code in UNKNOWN:
            self._history.lose()
        else:
            self._history.blame(f"a put of {key!r} was answered with {answer.status}")
        return False

    def _renew(self, client: BlockingClient, key: bytes, lease_id: int) -> bool:
        """Ask for more time; return whether there is."""
        stream = client.open("/etcdserverpb.Lease/LeaseKeepAlive", timeout_s=PATIENCE_S)
        asked_s = time.monotonic()
        stream.send(rpc.LeaseKeepAliveRequest(ID=lease_id).SerializeToString(), is_last=True)
        message = stream.receive()
        if message is None:
            return False
        ttl_s = rpc.LeaseKeepAliveResponse.FromString(message).TTL
        if ttl_s > 0:
            self._history.hold(key, asked_s + ttl_s)
        else:
            self._blame_early_end(key)
        while stream.receive() is not None:
            pass
        return ttl_s > 0

    def _call(
        self, client: BlockingClient, name: str, request: rpc.LeaseGrantRequest
    ) -> bytes | None:
        """Make a call of Lease; None where it brings nothing, which has to have a good reason."""
        path = f"/etcdserverpb.Lease/{name}"
        answer = client.call(path, request.SerializeToString(), timeout_s=PATIENCE_S)
        status = answer.status
        if status.is_ok:
            return answer.message
        is_rejected = is_refused(status) or status in (GONE, *self._history.rejections)
        if not (status.code in UNKNOWN or is_rejected):
            self._history.blame(f"{name} was answered with {status}")
        return None

    def _blame_early_end(self, key: bytes) -> None:
        left_s = self._history.held_until_s[key] - time.monotonic()
        if left_s > 0:
            self._history.blame(f"the lease of {key!r} is gone {left_s:.3f} s early")


def start_lease_sessions(
    history: History, targets: Targets, ending: threading.Event, count: int, seed: str
) -> Sequence[LeaseSession]:
    """Start clients whose choices follow from `seed`, and whose keys are unique for one."""
    names = [f"{seed}.l{i}" for i in range(count)]
    sessions = [LeaseSession(name, history, targets, ending, name) for name in names]
    for session in sessions:
        session.start()
    return sessions


def count_held(url: str) -> int:
    """Return how many keys there are that hang on leases, -1 if that was not answered."""
    request = rpc.RangeRequest(key=FOLDER, range_end=FOLDER[:-1] + b"0", count_only=True)
    with BlockingClient([url]) as client:
        message = request.SerializeToString()
        answer = client.call("/etcdserverpb.KV/Range", message, timeout_s=PATIENCE_S)
    return rpc.RangeResponse.FromString(answer.message).count if answer.status.is_ok else -1
