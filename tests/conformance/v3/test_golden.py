"""The recorded answers of etcd 3.5.16, given by real members: alone, leading and following.

What needs flags has members of its own, which other scenarios share; the real etcd that is on the
PATH is asked the same.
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

#: What a cluster answers otherwise than a member that is alone: who the members are, and who leads.
#: The others only take time.
ALONE = (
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
#: What only a new server answers, and so can be asked once.
NEW = ("maintenance_hashkv", "fresh_revision")
NO_STATUS = "AuthStatus is not known"
#: Where etcd 3.4 answers otherwise.
NEWER = {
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
#: Where what etcd answers depends on a moment.
BY_CHANCE = {
    "lock_given_up": "the client's deadline or the server's may be first",
}
#: Recorded as etcd 3.5.30 responds.
SINCE_3_5_24 = (
    "watch_future_progress",
    "watch_compacted",
    "watch_progress_notify_future",
    "watch_never_compacted",
)


#: Of what a follower is asked outside the soak, each so manieth.
FOLLOWER_STRIDE = 3


def start_alone(launch: Launcher, kind: Kind, setting: Setting, *flags: str) -> list[Member]:
    """Start as many members as a setting has, none of which knows another."""
    members = [launch(*setting.flags, *flags, kind=kind) for _ in range(setting.alone)]
    for member in members:
        member.launch()
    for member in members:
        member.wait_ready()
    return members


def is_timed(step: dict[str, Any]) -> bool:
    """Tell whether a step lets time pass; at a deadline, client and server race to say so."""
    return "sleep" in step or "timeout" in step or ("recv" in step and step["answer"] == [])


def differences_side_by_side(
    names: Sequence[str], members: Sequence[Member]
) -> dict[str, tuple[Any, Any]]:
    """Play each scenario to one of the members; return what `differences` does.

    Some sleep until something has been done, or hear that nothing is said, for which a busy machine
    can take longer: they differ if they do so again when nothing else is played.
    """
    parts = [names[number :: len(members)] for number in range(len(members))]
    with ThreadPoolExecutor(len(members)) as pool:
        parts_found = pool.map(differences, parts, [member.client_url for member in members])
        found = {name: difference for part in parts_found for name, difference in part.items()}
    timed = {name for name in found if any(map(is_timed, FOUND[name].steps))}
    again = differences(sorted(timed), members[0].client_url) if timed else {}
    return {name: found[name] for name in found if name not in timed} | again


@pytest.mark.parametrize("setting", SETTINGS.values(), ids=SETTINGS)
def test_a_member_that_is_alone(setting: Setting, launch_etcdpy: Launcher) -> None:
    members = start_alone(launch_etcdpy, Kind.ETCDPY, setting)
    assert not differences_side_by_side(setting.names, members)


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
def test_one_of_three(part: str, stride: int, setting: Setting, tmp_path: Path) -> None:
    """A leader answers by itself, as a member that is alone does: it waits for the soak.

    So do two of three recordings of a follower: all of one kind go the same way through it.  Some
    are asked of one with TLS and users: `test_guarded`.
    """
    with Cluster(Kind.ETCDPY, tmp_path, 3, *setting.flags) as cluster:
        leader = start(cluster).leader()
        member = leader if part == "leader" else cluster.followers()[0]
        names = [name for name in setting.names if name not in ALONE][::stride]
        assert not differences(names, member.client_url)


@pytest.mark.live
@pytest.mark.parametrize("setting", SETTINGS.values(), ids=SETTINGS)
@pytest.mark.soak
def test_the_original(setting: Setting, launch_etcdpy: Launcher) -> None:
    members = start_alone(launch_etcdpy, Kind.ETCD, setting, *USUAL_TIMERS)
    version = json.loads(members[0].request("GET", "/version").body)["etcdserver"]
    left_out = {**BY_CHANCE, **(NEWER if version.startswith("3.4.") else {})}
    too_new = () if is_at_least("3.5.24") else SINCE_3_5_24
    names = [name for name in setting.names if name not in (*left_out, *too_new)]
    assert not differences_side_by_side(names, members), version


def test_all_that_is_recorded_is_played() -> None:
    recorded = {each.name for each in scenarios(*FILES)}
    assert {*ALONE, *NEW, *NEWER} <= recorded
    played = {name for setting in SETTINGS.values() for name in setting.names}
    assert played == recorded
    elsewhere = {"etcdctl", "gateway-kv", "gateway-services"}
    assert {path.stem for path in HERE.glob("*.jsonl")} == {*FILES, *elsewhere}
