"""Replays the recordings of etcd 3.5.16 on a cluster with mutual TLS and authentication.

The requests go to a follower. The corruption check runs meanwhile, and its alarm would fail all
writes.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.conformance.v3.player import serves
from tests.conformance.v3.scenario_groups import SETTINGS, Setting, differing
from tests.conformance.v3.tls_auth_players import Nameless, Root, credentials
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import AS_3_5, Kind, wait_until
from tests.harness.secure import Files, SecureCluster, SecureMember

pytestmark = pytest.mark.slow

#: Scenarios that show the member list or the leader, and so need a single member.
SINGLE_MEMBER_ONLY = ("cluster_single", "maintenance_status")
#: The scenarios that run by default: one for each service, and none that sleeps.
QUICK = Setting(
    (
        "put_basic",
        "range_forms",
        "txn_basic",
        "watch_events",
        "lease_attach",
        "lock_names",
        "maintenance_alarms",
        "auth_disabled",
    ),
    ("--bcrypt-cost=4",),
)
CORRUPTION_CHECK = ("--experimental-initial-corrupt-check", "--experimental-corrupt-check-time=1s")


def is_about_users(name: str) -> bool:
    """Return whether a scenario creates its own users, or requires that there are none."""
    return "auth" in name or name == "wire_metadata"


@contextmanager
def follower(directory: Path, files: Files, *flags: str) -> Iterator[SecureMember]:
    """Run a three-member cluster with mutual TLS for peers and clients, and yield a follower."""
    flags = (*files.flags(), *files.flags("peer-"), *CORRUPTION_CHECK, AS_3_5, *flags)
    with SecureCluster(Kind.ETCDPY, directory, 3, *flags, tls=files.context()) as cluster:
        for member in cluster.start().members:
            shown = credentials(files, files.client)
            is_served = partial(serves, member.client_url, shown)
            wait_until(is_served, DEADLINE_S, f"{member.name} serves v3")
        yield next(
            member
            for member in cluster.members
            if member.request("GET", "/v2/stats/self").json()["state"] == "StateFollower"
        )


def play(setting: Setting, directory: Path) -> dict[str, tuple[Any, Any]]:
    """Replay the scenarios, and return their differences from the recordings."""
    files = Files.make(directory / "tls")
    names = [name for name in setting.names if name not in SINGLE_MEMBER_ONLY]
    with follower(directory, files, *setting.flags) as member:
        nobody = credentials(files, files.authority.issue("nobody"))
        with (
            Root.of(member.client_url, files) as root,
            Nameless(member.client_url, nobody) as other,
        ):
            found = dict(differing([name for name in names if not is_about_users(name)], root))
            root.end_users()
            found |= differing(filter(is_about_users, names), other)
    return found


def test_some_recordings(tmp_path: Path) -> None:
    assert not play(QUICK, tmp_path)


@pytest.mark.soak
@pytest.mark.parametrize("setting", SETTINGS.values(), ids=SETTINGS)
def test_all_recordings(setting: Setting, tmp_path: Path) -> None:
    assert not play(setting, tmp_path)
