"""Our etcdctl, against our server, prints what was recorded from the real etcdctl.

To run one session, use `pytest tests/cli/etcdctl/test_recorded.py -k put_get`. The player,
`tests/conformance/v3/etcdctl.py`, also runs on its own with other commands and servers.
"""

import gc
import shlex
import sys
from argparse import Namespace
from collections.abc import Iterator

import pytest

from etcdpy.base.api_warnings import V2_IS_OPEN
from etcdpy.cli.etcdctl import etcdutl
from etcdpy.cli.etcdctl.errors import NO_CONNECTION
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.recorded_sessions import KNOWN, REJECTED, SHADOWED, UNREACHED
from tests.conformance.v3.etcdctl import Player, differences, expected, read_steps
from tests.conformance.v3.player import start
from tests.harness.cluster import Cluster
from tests.harness.process import AS_3_5, Kind, Member

# Commands do not close their sockets; they rely on the process exiting.
pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

#: Sessions that mostly wait, or that start many processes.
SLOW = ("lease", "watch", "lock", "elect", "endpoint", "make_mirror", "cluster", "global_flags")
COMMAND = shlex.join([sys.executable, "-m", "etcdpy.cli.etcdctl"])
UTL = "etcdutl"
STEPS = read_steps()
SESSIONS = list(dict.fromkeys(step["session"] for step in STEPS))


def in_process(args: list[str], *rest: object) -> tuple[int, bytes, bytes]:
    """Run a command in this process. Its arguments still start with the program's own."""
    if args[0] == UTL:
        return run(args[1:], *rest, main=etcdutl.main)
    return run(args[len(shlex.split(COMMAND)) :], *rest)


def play(session: str, endpoints: list[str]) -> None:
    """Replay a session, and compare it with the recording."""
    arguments = Namespace(
        ctl=COMMAND,
        utl=UTL,
        helper="",
        endpoint=",".join(endpoints),
        # For background commands that print nothing at first.
        patience=1.5 if session in SLOW else 0.1,
        dead_port=0,
    )
    player = Player(arguments)
    player.run = in_process
    player.begin(session)
    # Every recorded session but the first started with a compacted history.
    in_process([*player.ctl, "compaction", "1"], player.env({}), b"", player.dir.name)
    found = []
    for step in STEPS:
        if step["session"] == session:
            wanted, result = expected(step, "3.5"), player.play(step)
            if (session, step["step"]) in UNREACHED:
                wanted["rc"] = NO_CONNECTION
            if (session, step["step"]) in SHADOWED:
                wanted |= {"rc": 0, "stderr": "", "stdout": result["stdout"]}
            if (session, step["step"]) == ("auth", 101):  # `auth enable`; etcd does not serve v2
                wanted["stderr"] = f"Warning: {V2_IS_OPEN}.\n"
            if error := REJECTED.get((session, step["step"])):
                wanted |= {"rc": 1, "stdout": "", "stderr": f"Error: {error}\n"}
            if result["stderr"].startswith("Error: EOF: the input ended in the "):
                result["stderr"] = "Error: EOF\n"  # etcd does not name the incomplete part
            lines = differences(wanted, result)
            if lines and "defect" not in step and (session, step["step"]) not in KNOWN:
                found += [f"{step['step']}: {shlex.join(step.get('args', []))}", *lines]
    player.clean()
    for one in player.dead:
        one.close()
    gc.collect()  # otherwise a later test is blamed for the sockets left open
    assert not found, "\n".join(found)


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    options = ("--bcrypt-cost", "4")  # otherwise password hashing takes most of the time
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *options, AS_3_5) as one:
        yield one.start()


@pytest.mark.parametrize(
    "session",
    [
        pytest.param(name, marks=[pytest.mark.soak] if name in SLOW else [])
        for name in SESSIONS
        if name != "cluster"
    ],
)
def test_a_session_matches_its_recording(session: str, member: Member) -> None:
    play(session, [member.client_url])


@pytest.mark.soak
def test_the_three_member_session_matches_its_recording(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("three"), 3) as cluster:
        start(cluster)
        play("cluster", [one.client_url for one in cluster.members])
