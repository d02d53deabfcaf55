"""The obvious election with curl keeps its key while the leader fails again and again.

The key's TTL runs in real time, so these tests need a machine that does not stall.
"""

import json
import shutil
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.integration.failover.members import (
    PENDING,
    RESENT,
    freeze,
    read_metric,
    thaw,
    wait_for_leader,
)

pytestmark = [pytest.mark.soak, pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")]

TTL_S = 6
RENEWAL_INTERVAL_S = 2
PAUSE_S = 3
FAULT_COUNT = 10


class Holder:
    """The winner of the election. It never repeats a request."""

    def __init__(self, server: Member) -> None:
        self.longest_s = 0.0
        self._began_s = 0.0
        self._node = self._finish(self._begin(server, "prevExist=false"))["node"]

    def wait_until_due(self) -> None:
        time.sleep(max(0, self._began_s + RENEWAL_INTERVAL_S - time.monotonic()))

    def renew(self, server: Member, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Renew the key, and check that nothing else has changed it since the last renewal."""
        with self._begin(server, "prevValue=me") as curl:
            meanwhile()
            event = self._finish(curl)
        assert event.get("prevNode", {}).get("modifiedIndex") == self._node["modifiedIndex"], event
        self._node = event["node"]

    def _begin(self, server: Member, condition: str) -> subprocess.Popen[bytes]:
        self._began_s = time.monotonic()
        url = f"{server.client_url}/v2/keys/election?{condition}"
        command = ["curl", "-sS", "--noproxy", "*", "-XPUT", url, "-d", f"value=me&ttl={TTL_S}"]
        return subprocess.Popen(command, stdout=subprocess.PIPE)

    def _finish(self, curl: subprocess.Popen[bytes]) -> dict:
        output, _ = curl.communicate(timeout=DEADLINE_S)
        self.longest_s = max(self.longest_s, time.monotonic() - self._began_s)
        return json.loads(output)


def kill(holder: Holder, leader: Member, server: Member) -> None:
    def kill_with_the_renewal() -> None:
        wait_until(lambda: read_metric(server, PENDING) > 0, DEADLINE_S, "the renewal is proposed")
        leader.kill()

    freeze(leader)
    holder.renew(server, kill_with_the_renewal)
    leader.launch()


def pause(holder: Holder, leader: Member, server: Member) -> None:
    freeze(leader)
    timer = threading.Timer(PAUSE_S, thaw, [leader])
    timer.start()
    try:
        holder.renew(server)
        holder.wait_until_due()
        holder.renew(server)
    finally:
        timer.join()


@pytest.mark.parametrize("fault", [kill, pause])
def test_the_holder_keeps_its_key(
    tmp_path: Path, fault: Callable[[Holder, Member, Member], None]
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=False) as cluster:
        members = cluster.start().members
        holder = Holder(members[0])
        resent_count = 0
        for _ in range(FAULT_COUNT):
            holder.wait_until_due()
            leader = wait_for_leader(members)
            server = next(member for member in members if member is not leader)
            resent_count -= read_metric(server, RESENT)
            fault(holder, leader, server)
            resent_count += read_metric(server, RESENT)
            while not leader.is_ready():
                assert leader.is_running, leader.log_tail()
                holder.wait_until_due()
                holder.renew(server)
        holder.renew(server)
    print(f"\n{resent_count} resent, longest renewal {holder.longest_s:.2f} s")
    assert resent_count > 0, "no renewal was in flight at a fault"
