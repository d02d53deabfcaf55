"""Replays the recorded sessions with etcd's etcdctl on our server, and with ours on etcd.

The known differences are listed here. Those that are allowed for etcd 3.4 do not apply to 3.5.
"""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.etcdctl.recorded_sessions import KNOWN, REJECTED, SHADOWED, UNREACHED
from tests.conformance.v3.player import start
from tests.conformance.v3.scenario_groups import USUAL_TIMERS
from tests.harness.cluster import Cluster
from tests.harness.originals import find_original
from tests.harness.process import AS_3_5, ROOT, Kind

pytestmark = [
    pytest.mark.live,
    pytest.mark.soak,
    pytest.mark.timeout(600),
    pytest.mark.parametrize("size", [1, 3]),
]

PLAYER = ROOT / "tests" / "conformance" / "v3" / "etcdctl.py"
OURS = shlex.join([sys.executable, "-m", "etcdpy.cli.etcdctl"])
OUR_UTL = str(Path(sys.executable).with_name("etcdutl"))
FLAGS = ("--bcrypt-cost=4", AS_3_5, *USUAL_TIMERS)
_DIFFERENT = re.compile(r"^--- (\w+) (\d+): ", re.MULTILINE)
#: etcd 3.4 responds without a header if there are no alarms.
ALARMS = {("alarm_defrag_snapshot", 2), ("alarm_defrag_snapshot", 3)}
#: etcd 3.4 lacks this call.
AUTH_STATUS = {("auth", step) for step in (1, 2, 3, 103, 139, 155)}
#: If stdin ends while events arrive, whether they are shown depends on timing.
TIMING_DEPENDENT = {("watch", 41)}
#: Our etcdutl always restores to an etcdpy data directory, even from etcd's snapshot.
DIRECTORIES = {one for one in KNOWN if one[0] == "alarm_defrag_snapshot"}
#: `endpoint status` without the root role, which etcd rejects since 3.5.28. We accept it.
STATUS = {("auth", 126), ("auth", 127)}
ETCDCTL = find_original("etcdctl")


def version(program: str, *args: str) -> tuple[int, ...]:
    """Return the version of a program, such as (3, 4, 23)."""
    shown = subprocess.run([program, *args], capture_output=True, text=True, check=True).stdout
    (found,) = re.findall(r"(?:etcdctl version|etcd Version): (\d+)\.(\d+)\.(\d+)", shown)
    return tuple(map(int, found))


def differences(
    program: str, expected: str, utl: str | None, cluster: Cluster
) -> set[tuple[str, int]]:
    """Replay the sessions for this cluster size, and return the steps that differ."""
    urls = ",".join(start(cluster).client_urls)
    args = ["--check", "--ctl", program, "--edition", expected, "--endpoint", urls]
    if utl:
        args += ["--utl", utl]
    if len(cluster.members) > 1:
        args += ["--only", "cluster"]
    result = subprocess.run(
        [sys.executable, PLAYER, *args],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert "steps played" in result.stdout, result.stderr
    print(result.stdout)
    return {
        (session, int(step)) for session, step in _DIFFERENT.findall(result.stdout)
    } - TIMING_DEPENDENT


@pytest.mark.needs("etcdctl")
def test_etcds_etcdctl_on_our_server_matches_the_recording(size: int, tmp_path: Path) -> None:
    program = str(ETCDCTL)
    release = ".".join(map(str, version(program, "version")[:2]))
    with Cluster(Kind.ETCDPY, tmp_path, size, *FLAGS) as cluster:
        found = differences(program, release, find_original("etcdutl"), cluster)
    assert found >= set(REJECTED)
    assert found - set(REJECTED) <= KNOWN | (ALARMS if release == "3.4" else set())


@pytest.mark.live
def test_our_etcdctl_on_etcd_matches_the_recording(size: int, tmp_path: Path) -> None:
    release = version(Kind.ETCD.command()[0], "--version")
    with Cluster(Kind.ETCD, tmp_path, size, *FLAGS) as cluster:
        found = differences(OURS, "3.5", OUR_UTL, cluster)
    found -= SHADOWED | UNREACHED | DIRECTORIES
    if release >= (3, 5, 28):  # the recording is of 3.5.16
        assert found >= set(REJECTED)
        found -= set(REJECTED) | STATUS
    assert found <= (ALARMS | AUTH_STATUS if release < (3, 5) else set())
