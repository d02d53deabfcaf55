"""Restores through the real command, compared with the recorded history."""

import contextlib
import random
import shutil
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.cluster import Cluster
from tests.harness.process import ALONE, Kind, Member, tied_to_parent
from tests.harness.shipping import wait_until_shipped
from tests.integration.disaster.api import EVERY_KEY, Api
from tests.integration.disaster.campaign import DEADLINE_S, Disaster
from tests.integration.disaster.history import Keys, Objects
from tests.integration.disaster.ledger import password_of

#: The most that a disaster may lose, and that a restore to a time may be early.
MISSING_S_MAX = 10.0
#: The campaign stays far below a billion revisions, so every first restore continues here.
BUMPED_REVISION = 2 * 10**9
#: Like etcd 3.7, a member shows that the role `root` may use the range from the empty key.
ROOT_OBJECTS: Objects = {("user", "root"): ("root",), ("role", "root"): (b"",)}


class Restores:
    """Checks the backup of one disaster. `durations_s` has an entry for each command."""

    def __init__(self, directory: Path, url: str, key_flag: str, disaster: Disaster) -> None:
        self._directory = directory
        self._source = (url, key_flag)
        self._disaster = disaster
        self._history = disaster.history
        self.durations_s: list[float] = []

    def check_latest(self) -> tuple[int, float]:
        """Return the last revision in the backup, and the seconds of writes that it lacks."""
        keys, objects = self._restore_and_read()
        revision = self._identify(keys, objects, "the latest state")[-1]
        missing_s = self._history.missing_s(revision, self._disaster.destroyed_s)
        assert missing_s <= MISSING_S_MAX, f"the backup ends at revision {revision}"
        return revision, missing_s

    def check_revision(self, revision: int) -> None:
        keys, objects = self._restore_and_read(f"--to-revision={revision}")
        assert keys == self._history.keys_at(revision), f"revision {revision}"
        self._compare(objects, revision, f"revision {revision}", is_exact=True)

    def check_time(self, moment_s: float) -> float:
        """Return by how many seconds the restored state is older than the requested time."""
        text = datetime.fromtimestamp(moment_s, UTC).isoformat()
        revisions = self._identify(*self._restore_and_read(f"--to-time={text}"), text)
        writes = self._history.writes
        later = [w.revision for w in writes if w.sent_s > moment_s and w.revision <= revisions[0]]
        assert not later, f"the restore to {text} includes later writes"
        early_s = self._history.missing_s(revisions[-1], moment_s)
        assert early_s <= MISSING_S_MAX, f"the restore to {text} ends at {revisions[-1]}"
        return early_s

    def check_cluster(self, cluster: Cluster) -> None:
        """Restore all members at their addresses, and check that they serve and ship again."""
        first, second, third = cluster.members
        printed_flags = self._restore(first).splitlines()[-1].split()
        self._restore(second, *printed_flags)
        self._restore(third)  # while nothing ships, the same command has the same result
        for member in cluster.members:
            member.id = ""
            member.launch()
        cluster.wait_ready()
        cluster.identify()
        for member in cluster.members:
            with contextlib.closing(Api([member.client_url])) as api:
                self._identify(api.keys(BUMPED_REVISION), api.objects(), member.name)
                self._check_watcher(api)
        with contextlib.closing(Api(cluster.client_urls)) as api:
            put = api.call("KV/Put", rpc.PutRequest(key=b"/after", value=b"the restore"))
            expected = api.keys(put.header.revision), api.objects()
        assert put.header.revision > BUMPED_REVISION
        wait_until_shipped(cluster.members, DEADLINE_S)
        for member in cluster.members:
            member.kill()
        flag = f"--to-revision={put.header.revision}"
        assert self._restore_and_read(flag, bumped=2 * BUMPED_REVISION) == expected

    def _check_watcher(self, api: Api) -> None:
        """A watcher that resumes where the lost cluster stopped must be told to list again."""
        create = {**EVERY_KEY, "start_revision": self._history.revision + 1}
        stream = api.grpc.open("/etcdserverpb.Watch/Watch", timeout_s=DEADLINE_S)
        stream.send(rpc.WatchRequest(create_request=create).SerializeToString())
        created, ended = (rpc.WatchResponse.FromString(stream.receive()) for _ in range(2))
        assert created.created
        assert (ended.canceled, ended.compact_revision) == (True, BUMPED_REVISION)

    def _identify(self, keys: Keys, objects: Objects, what: str) -> list[int]:
        """Return the revisions that had this state. No marker lies between them."""
        revisions = self._history.revisions_with(keys)
        assert revisions, f"{what}: the cluster never had these keys"
        self._compare(objects, revisions[0], what, is_exact=False)
        return revisions

    def _compare(self, objects: Objects, revision: int, what: str, *, is_exact: bool) -> None:
        states = self._history.objects_at(revision, is_exact=is_exact)
        allowed = [ROOT_OBJECTS | state for state in states]
        if objects != allowed[-1]:
            assert objects == allowed[0], what

    def _restore_and_read(self, *flags: str, bumped: int = BUMPED_REVISION) -> tuple[Keys, Objects]:
        with Member(Kind.ETCDPY, self._directory, *ALONE) as member:
            self._restore(member, *flags)
            member.launch()
            member.wait_ready()
            with contextlib.closing(Api([member.client_url])) as api:
                # Short leases expire soon after the start, so the keys are read in the past.
                keys = api.keys(bumped)
                objects = api.objects()
                _check_lease(api, keys, objects)
                _check_passwords(api, objects)
        shutil.rmtree(self._directory)
        return keys, objects

    def _restore(self, member: Member, *flags: str) -> str:
        """Run the command for a member, and return its standard output."""
        identity = (
            f"--name={member.name}",
            f"--data-dir={member.data_dir}",
            f"--initial-advertise-peer-urls={member.advertised_peer_url}",
            f"--initial-cluster={member.initial_cluster}",
        )
        arguments = [*Kind.ETCDPY.command(), "restore", *self._source, *identity, *flags]
        began_s = time.monotonic()
        done = subprocess.run(
            tied_to_parent(arguments),
            env=member.environment(),
            capture_output=True,
            text=True,
            check=False,
            timeout=10 * DEADLINE_S,
        )
        assert done.returncode == 0, f"{flags}:\n{done.stdout}{done.stderr}"
        self.durations_s.append(time.monotonic() - began_s)
        return done.stdout


def draw_revisions(disaster: Disaster, last: int, count: int, source: random.Random) -> list[int]:
    """Return revisions up to `last`. Half are markers, at which only one state is correct."""
    steps = disaster.history.steps
    markers = [step.marker_revision for step in steps if step.marker_revision <= last]
    chosen = source.sample(markers, count // 2)
    others = sorted(set(range(2, last + 1)) - set(chosen))
    return chosen + source.sample(others, count - len(chosen))


def _check_lease(api: Api, keys: Keys, objects: Objects) -> None:
    """Revoking a restored lease must delete exactly its keys."""
    lease = next((int(name) for kind, name in objects if kind == "lease"), None)
    if lease is not None:
        api.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease))
        markers = {key for key in keys if key.startswith(b"/markers/")}
        assert markers - api.keys(0).keys() == {k for k in markers if keys[k].lease == lease}


def _check_passwords(api: Api, objects: Objects) -> None:
    api.call("Auth/AuthEnable", rpc.AuthEnableRequest())
    for kind, name in objects:
        if kind == "user":
            request = rpc.AuthenticateRequest(name=name, password=password_of(name))
            assert api.call("Auth/Authenticate", request).token
