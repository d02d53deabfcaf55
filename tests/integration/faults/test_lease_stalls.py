"""Go's client keeps its leases through stalls of real processes, and dead leases end on time.

These tests measure real time, so they are soak tests. `tests/simulation/whole/directed/leases.py`
has the same cases on virtual time.
"""

import json
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.harness import go
from tests.harness.cluster import Cluster, ClusterMember, request_json
from tests.harness.deadlines import DEADLINE_S, scaled
from tests.harness.prelude import with_prelude
from tests.harness.process import Kind, Member

pytestmark = [pytest.mark.soak, pytest.mark.interpreted]

TTL_S = 5
#: Longer than the request timeout, after which a stalled leader is replaced.
STALL_S = 13
#: Syncs hang while the file `stalled` exists. A delete does not finish while `busy` exists.
PRELUDE = """
    import os, time
    from etcdpy.mvcc.machine import KVStateMachine
    from etcdpy.store.disk.files import OsFiles

    def fdatasync(self, handle):
        while os.path.exists("stalled"):
            time.sleep(0.05)

    def step(*arguments, step=KVStateMachine._step):
        return time.sleep(0.01) if os.path.exists("busy") else step(*arguments)

    OsFiles.flusher, OsFiles.fdatasync, KVStateMachine._step = lambda self: None, fdatasync, step
"""


def build(name: str, factory: pytest.TempPathFactory) -> Path:
    if not go.has_client():
        pytest.skip(go.MISSING)
    return go.build(Path(__file__).with_name(f"{name}.go"), factory.mktemp("go") / name)


@pytest.fixture(scope="module")
def holders(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("holders", tmp_path_factory)


def arguments_with_prelude(arguments) -> list[str]:
    return [*with_prelude(PRELUDE), *arguments()[len(Kind.ETCDPY.command()) :]]


@contextmanager
def stalling(cause: str, members: list[ClusterMember]) -> Iterator[None]:
    for member in members:
        if cause == "paused":
            member.send_signal(signal.SIGSTOP)
        else:
            (member.directory / cause).touch()
    if cause != "paused":  # give the disk, or apply, something to do
        members[0].try_request("PUT", "/v2/keys/a", {"value": "x"}, deadline_s=0.2)
    if cause == "busy":
        request_json(members[0].client_url, "POST", "/v3/kv/deleterange", {"key": "YQ=="})
    yield
    for member in members:
        member.send_signal(signal.SIGCONT)
        (member.directory / cause).unlink(missing_ok=True)


def start(cluster: Cluster) -> None:
    for member in cluster.members:
        member.constants.clear()
        member.arguments = partial(arguments_with_prelude, member.arguments)
    cluster.start()


def count_leases(
    holders: Path, endpoints: list[str], cause: str, victims: list[ClusterMember]
) -> dict[str, int]:
    """Hold two leases at each endpoint during a stall, and return what has become of them."""
    words = [holders, str(TTL_S), *endpoints]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        try:
            assert program.stdout.readline() == b"held\n"
            end_s = time.monotonic() + STALL_S
            with stalling(cause, victims):
                time.sleep(max(0, end_s - time.monotonic()))
            time.sleep(3)
            return json.loads(program.communicate(timeout=DEADLINE_S)[0])
        finally:
            program.kill()


@pytest.mark.parametrize(
    ("size", "cause", "places"),  # the leader's place is 0
    [
        (1, "stalled", "0"),
        (3, "stalled", "0"),
        (3, "stalled", "01"),
        (3, "stalled", "12"),
        (3, "stalled", "012"),
        (3, "paused", "012"),
        (3, "busy", "012"),
    ],
)
def test_leases_survive_a_stall(
    holders: Path, tmp_path: Path, size: int, cause: str, places: str
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, size, steady=False) as cluster:
        start(cluster)
        leader = cluster.leader()
        members = sorted(cluster.members, key=lambda member: member is not leader)
        victims = [members[int(place)] for place in places]
        counts = count_leases(holders, cluster.client_urls, cause, victims)
    assert counts == {"given up": 2 * size if cause == "paused" else 0, "alive": 2 * size}


def test_a_lock_ends_on_time_while_100_000_leases_expire(
    tmp_path_factory: pytest.TempPathFactory, tmp_path: Path
) -> None:
    program = build("crowd", tmp_path_factory)
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start()
        output = subprocess.check_output(
            [program, member.client_url, "100000"], timeout=scaled(200)
        )
    late_s = json.loads(output)
    print(late_s)
    assert late_s["lock"] < 2.0
