"""The recorded answers of etcd 3.5.16, given by three members with TLS, certificates and users.

A follower is asked; meanwhile the members compare their keys, and an alarm would fail all writes.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.conformance.v3.guarded import Nameless, Root, credentials
from tests.conformance.v3.player import DEADLINE_S, serves
from tests.conformance.v3.scenario_groups import SETTINGS, Setting, differing
from tests.harness.process import AS_3_5, Kind, wait_until
from tests.harness.secure import Files, SecureCluster, SecureMember

#: What only a member that is alone answers so: who the members are, and who leads.
ALONE = ("cluster_single", "maintenance_status")
#: What is asked in each run of the tests: one scenario of each service, and none that sleeps.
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
COMPARING = ("--experimental-initial-corrupt-check", "--experimental-corrupt-check-time=1s")


def is_about_users(name: str) -> bool:
    """Tell whether a scenario makes its own users, or is about there being none."""
    return "auth" in name or name == "wire_metadata"


@contextmanager
def follower(directory: Path, files: Files, *flags: str) -> Iterator[SecureMember]:
    """Run three members that know each other and their clients by certificates; return one."""
    flags = (*files.flags(), *files.flags("peer-"), *COMPARING, AS_3_5, *flags)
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
    """Return what is answered otherwise than it was recorded."""
    files = Files.make(directory / "tls")
    names = [name for name in setting.names if name not in ALONE]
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
@pytest.mark.timeout(600)
@pytest.mark.parametrize("setting", SETTINGS.values(), ids=SETTINGS)
def test_all_recordings(setting: Setting, tmp_path: Path) -> None:
    assert not play(setting, tmp_path)
