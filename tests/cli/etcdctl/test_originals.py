"""Replays the recorded sessions with etcd's etcdctl on our server, and with ours on etcd.

The known differences are listed here. Those that are allowed for etcd 3.4 do not apply to 3.5.
"""

import re
import subprocess
from pathlib import Path

import pytest

from tests.cli.etcdctl.recorded_sessions import KNOWN
from tests.cli.etcdctl.replay import OPEN_SOCKETS, SESSIONS, as_since_3_5_28, replay
from tests.conformance.v3.player import start
from tests.conformance.v3.scenario_groups import USUAL_TIMERS
from tests.harness.cluster import Cluster
from tests.harness.originals import find_original
from tests.harness.process import AS_3_5, Kind

pytestmark = [
    pytest.mark.live,
    pytest.mark.soak,
    pytest.mark.parametrize("session", SESSIONS),
    *OPEN_SOCKETS,
]

FLAGS = ("--bcrypt-cost=4", AS_3_5, *USUAL_TIMERS)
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


def cluster_for(session: str, kind: Kind, directory: Path) -> Cluster:
    return Cluster(kind, directory, 3 if session == "cluster" else 1, *FLAGS, steady=False)


@pytest.mark.needs("etcdctl")
def test_etcds_etcdctl_on_our_server_matches_the_recording(session: str, tmp_path: Path) -> None:
    program = str(ETCDCTL)
    release = ".".join(map(str, version(program, "version")[:2]))
    known = KNOWN | TIMING_DEPENDENT | (ALARMS if release == "3.4" else set())
    with cluster_for(session, Kind.ETCDPY, tmp_path) as cluster:
        urls = start(cluster).client_urls
        replay(session, urls, known, ctl=program, utl=find_original("etcdutl"), edition=release)


def test_our_etcdctl_on_etcd_matches_the_recording(session: str, tmp_path: Path) -> None:
    release = version(Kind.ETCD.command()[0], "--version")
    known = DIRECTORIES | TIMING_DEPENDENT | (ALARMS | AUTH_STATUS if release < (3, 5) else set())
    with cluster_for(session, Kind.ETCD, tmp_path) as cluster:
        urls = start(cluster).client_urls
        if release >= (3, 5, 28):  # the recording is of 3.5.16
            replay(session, urls, known | STATUS, as_since_3_5_28)
        else:
            replay(session, urls, known, lambda _: {})
