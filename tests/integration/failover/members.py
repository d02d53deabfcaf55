"""Observes and changes the leadership of plain and TLS clusters alike."""

import re
import signal
from collections.abc import Sequence
from contextlib import suppress

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Member, wait_until
from tests.integration.failover.client import Client, RequestError

PENDING = "etcd_server_proposals_pending"
HELD = "etcdpy_raft_proposals_held"
RESENT = "etcdpy_raft_proposals_resent_total"
#: With this, a request outlasts any stall of the machine, but a lost one still fails in the end.
LONG_REQUEST_TIMEOUT = {"etcdpy.server.settings.flags.timing.REQUEST_TIMEOUT_BASE_MS": 30_000}


def read_metric(member: Member, name: str) -> int:
    """Return the value of a metric without labels, or 0 if the member's release lacks it."""
    text = member.request("GET", "/metrics").body.decode()
    sample = re.search(rf"^{name} (\S+)$", text, re.MULTILINE)
    return int(float(sample[1])) if sample else 0


def read_id(member: Member) -> int:
    """Return the member's ID."""
    return int(member.request("GET", "/v2/stats/self").json()["id"], 16)


def is_leader(member: Member) -> bool:
    """Return whether the member considers itself the leader."""
    return read_metric(member, "etcd_server_is_leader") == 1


def wait_for_leader(members: Sequence[Member]) -> Member:
    """Wait until exactly one of these members leads, and return it."""
    leaders: list[Member] = []

    def has_one_leader() -> bool:
        leaders[:] = filter(is_leader, members)
        return len(leaders) == 1

    wait_until(has_one_leader, DEADLINE_S, "one leader")
    return leaders[0]


def move_leader(clients: dict[Member, Client], target: Member) -> None:
    """Make `target` the leader. `clients` has a client for each member."""
    request = rpc.MoveLeaderRequest(targetID=read_id(target))

    def has_moved() -> bool:
        leader = wait_for_leader(list(clients))
        if leader is not target:
            # On a busy machine, an election can come between.
            with suppress(RequestError):
                clients[leader].call("Maintenance/MoveLeader", request)
        return is_leader(target)

    wait_until(has_moved, DEADLINE_S, f"{target.name} leads")


def freeze(member: Member) -> None:
    """Stop the process. Its connections stay open and silent, as after a power cut."""
    member.send_signal(signal.SIGSTOP)


def thaw(member: Member) -> None:
    """Let a frozen process continue."""
    member.send_signal(signal.SIGCONT)
