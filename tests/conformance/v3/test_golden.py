"""Replays the recordings of etcd 3.5.16 on a single member, a leader and a follower.

Scenarios that need the same flags share their members. They also run on the etcd on the PATH.
"""

import json
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.conformance.v3.player import start
from tests.conformance.v3.recordings import HERE, scenarios
from tests.conformance.v3.scenario_groups import (
    FILES,
    FOUND,
    SETTINGS,
    SMALL,
    USUAL,
    USUAL_TIMERS,
    Setting,
    differences,
)
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Launcher, Member
from tests.harness.reference import is_at_least

pytest_plugins = ("tests.harness.plugin",)

#: Scenarios for a single member only. The first two show the member list and the leader, which
#: differ in a cluster; the others would only add time.
SINGLE_MEMBER_ONLY = (
    "cluster_single",
    "maintenance_status",
    "auth_disabled",
    "auth_authenticate",
    "auth_root_rules",
    "kv_auth_nested",
    "kv_auth_txn_prev",
    "auth_as_nobody",
    "auth_as_bad_token",
    "auth_as_user",
    "auth_as_root",
    "auth_token_ttl",
)
#: Scenarios that need a new server, and so can run only once.
NEW = ("maintenance_hashkv", "fresh_revision")
NO_STATUS = "AuthStatus is not known"
#: Scenarios in which etcd 3.4 responds differently.
DIFFERENT_IN_3_4 = {
    "wire_paths": "a path without a second slash is another error",
    "wire_metadata": "a token is looked at although there are no users",
    "watch_compact_tombstone": "a deletion at the compacted revision is not told",
    "watch_progress_request": "a stream without watches answers too",
    "lock_lease_lost": "a waiter gets the lock although its lease is gone",
    "auth_disabled": NO_STATUS,
    "auth_root_rules": NO_STATUS,
    "auth_token_lifetime": NO_STATUS,
    "auth_as_nobody": "anybody may see a lease's keys",
    "auth_as_bad_token": "anybody may see a lease's keys",
    "auth_as_user": "alarms have no header",
    "auth_as_root": "alarms have no header",
    "nospace": "alarms have no header",
    "maintenance_downgrade": "there is no Downgrade",
    "maintenance_alarms": "alarms have no header",
    "maintenance_quota": "alarms have no header",
}
#: Scenarios in which etcd's response depends on timing.
TIMING_DEPENDENT = {
    "lock_given_up": "the client's deadline or the server's may be first",
}
#: Recorded as etcd 3.5.30 responds.
SINCE_3_5_24 = (
    "watch_future_progress",
    "watch_compacted",
    "watch_progress_notify_future",
    "watch_never_compacted",
)


#: By default, a follower replays only every nth scenario.
FOLLOWER_STRIDE = 3


def start_single_members(
    launch: Launcher, kind: Kind, setting: Setting, *flags: str
) -> list[Member]:
    """Start the setting's number of independent single members."""
    members = [launch(*setting.flags, *flags, kind=kind) for _ in range(setting.alone)]
    for member in members:
        member.launch()
    for member in members:
        member.wait_ready()
    return members


def is_timed(step: dict[str, Any]) -> bool:
    """Return whether a step depends on time. At a deadline, the client and the server race."""
    return "sleep" in step or "timeout" in step or ("recv" in step and step["answer"] == [])


def differences_in_parallel(
    names: Sequence[str], members: Sequence[Member]
) -> dict[str, tuple[Any, Any]]:
    """Replay the scenarios in parallel on the members, and return their differences.

    Scenarios that depend on time can fail on a busy machine, so they count as different only if
    they also fail when they are replayed on their own.
    """
    parts = [names[number :: len(members)] for number in range(len(members))]
    with ThreadPoolExecutor(len(members)) as pool:
        parts_found = pool.map(differences, parts, [member.client_url for member in members])
        found = {name: difference for part in parts_found for name, difference in part.items()}
    timed = {name for name in found if any(map(is_timed, FOUND[name].steps))}
    again = differences(sorted(timed), members[0].client_url) if timed else {}
    return {name: found[name] for name in found if name not in timed} | again


@pytest.mark.slow
@pytest.mark.parametrize("setting", SETTINGS.values(), ids=SETTINGS)
def test_a_single_member_matches_the_recordings(setting: Setting, launch_etcdpy: Launcher) -> None:
    members = start_single_members(launch_etcdpy, Kind.ETCDPY, setting)
    assert not differences_in_parallel(setting.names, members)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("part", "stride", "setting"),
    [
        *(("follower", FOLLOWER_STRIDE, setting) for setting in (USUAL, SMALL)),
        *(
            pytest.param(part, 1, setting, marks=pytest.mark.soak)
            for part in ("follower", "leader")
            for setting in SETTINGS.values()
        ),
    ],
)
def test_a_cluster_member_matches_the_recordings(
    part: str, stride: int, setting: Setting, tmp_path: Path
) -> None:
    """By default, only a third of the scenarios run, and only on a follower.

    A leader serves requests like a single member, and a follower forwards all requests of one kind
    in the same way. `test_tls_auth` replays some on a follower with TLS and authentication.
    """
    with Cluster(Kind.ETCDPY, tmp_path, 3, *setting.flags, steady=False) as cluster:
        leader = start(cluster).leader()
        member = leader if part == "leader" else cluster.followers()[0]
        names = [name for name in setting.names if name not in SINGLE_MEMBER_ONLY][::stride]
        assert not differences(names, member.client_url)


@pytest.mark.live
@pytest.mark.parametrize("setting", SETTINGS.values(), ids=SETTINGS)
@pytest.mark.soak
def test_the_real_etcd_matches_the_recordings(setting: Setting, launch_etcdpy: Launcher) -> None:
    members = start_single_members(launch_etcdpy, Kind.ETCD, setting, *USUAL_TIMERS)
    version = json.loads(members[0].request("GET", "/version").body)["etcdserver"]
    left_out = {**TIMING_DEPENDENT, **(DIFFERENT_IN_3_4 if version.startswith("3.4.") else {})}
    too_new = () if is_at_least("3.5.24") else SINCE_3_5_24
    names = [name for name in setting.names if name not in (*left_out, *too_new)]
    assert not differences_in_parallel(names, members), version


def test_every_recorded_scenario_is_replayed() -> None:
    recorded = {each.name for each in scenarios(*FILES)}
    assert {*SINGLE_MEMBER_ONLY, *NEW, *DIFFERENT_IN_3_4} <= recorded
    played = {name for setting in SETTINGS.values() for name in setting.names}
    assert played == recorded
    elsewhere = {"etcdctl", "gateway-kv", "gateway-services"}
    assert {path.stem for path in HERE.glob("*.jsonl")} == {*FILES, *elsewhere}
