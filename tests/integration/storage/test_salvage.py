"""The manual's remedies work: salvaging a data directory, and clearing the CORRUPT alarm."""

import base64
import json
import os
import random
import re
import shutil
import subprocess
import sys
from collections import Counter
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from etcdpy import Client, Error
from etcdpy.base.bolt.reader import BoltFile
from etcdpy.cli.salvage.auth import is_v2_on
from etcdpy.server.restore.snapshot_file_v2 import read_v2
from etcdpy.server.restore.snapshot_file_v3 import users_in
from etcdpy.store.snapshots.file_format import BLOCK_BYTES
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.salvage.checking import (
    Contents,
    Outcome,
    check_salvage,
    restore,
    salvage,
    salvage_in_a_process,
)
from tests.cli.salvage.workload import cut_log_at, flip_in
from tests.harness import cluster as clusters
from tests.harness.cluster import Cluster
from tests.harness.forged_log import forge_log_value
from tests.harness.process import Kind, Member, wait_until
from tests.integration.nemesis import INSTALLED
from tests.integration.stalling_member import StallingMember
from tests.integration.storage.campaign import storage_options
from tests.integration.storage.damage import check_exit, flip, load, write_history
from tests.integration.storage.served import DEADLINE_S

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]


def connect(member: Member, password: str | None = None) -> Client:
    return Client(
        member.client_url, user=password and "root", password=password, timeout=DEADLINE_S
    )


def v2_status(member: Member, method: str, path: str, body: Any = None, password: str = "") -> int:
    """Return the status of a v2 request, sent as root if a password is given."""
    login = base64.b64encode(f"root:{password}".encode()).decode()
    headers = {"Authorization": f"Basic {login}"} if password else {}
    with member.connect(deadline_s=DEADLINE_S) as connection:
        return connection.request(method, path, body and json.dumps(body), headers).status


def enable_v3_auth(member: Member) -> None:
    with connect(member) as client:
        client.auth.add_user("root", "secret")
        client.auth.grant_role("root", "root")
        client.auth.enable()


def test_the_version_files_supply_the_keys_that_a_cut_log_has_lost(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, name="it's me") as member:
        with connect(member.start(DEADLINE_S)) as client:
            member.request("PUT", "/v2/keys/a", {"value": "b"})
            for number in range(48):  # exactly three batches of a version file
                client.put(f"k/{number:02}", bytes([number]) * (64 << 10))
        expected = Contents.read(member)
        member.stop()
        (segment,) = member.data_dir.rglob("*.segment")
        os.truncate(segment, 1 << 20)
        member.launch()
        check_exit(member, segment)
        outcome = check_salvage(member, expected)
    assert outcome.code == 1
    assert Contents.of_file(outcome.path)[1:] == expected[1:]
    assert f"Lost: revisions from {expected.revision} on" in outcome.losses


def test_both_apis_stay_closed_if_the_entries_that_enabled_authentication_are_lost(
    tmp_path: Path,
) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start(DEADLINE_S).request("PUT", "/v2/keys/a", {"value": "b"})
        with connect(member) as client:
            client.put("kept", "value")
            client.put("<lost>", "value")
        expected = Contents.read(member)
        enable_v3_auth(member)
        root = {"user": "root", "password": "secret"}
        assert v2_status(member, "PUT", "/v2/auth/users/root", root, "secret") == 201
        assert v2_status(member, "PUT", "/v2/auth/enable", None, "secret") == 200
        member.stop()
        whole = salvage(member.data_dir, tmp_path / "whole.db", "--assume-no-auth")
        holed = Path(shutil.copytree(member.data_dir, tmp_path / "holed"))
        flip_in(holed, "*.segment", b"/2/enabled\xc4\x05false")
        flip(log := next(holed.rglob("*.segment")), log.read_bytes().index(b"root"))
        contradicted = salvage(holed, tmp_path / "holed.db", "--assume-no-auth")
        cut_log_at(member.data_dir, b"<lost>")
        outcome = salvage_in_a_process(member)
    assert (whole.code, "Locked" in whole.text, read_auth(whole)) == (0, False, (True, True))
    assert read_auth(contradicted) == (True, True)  # the log still has the entries that enable it
    assert "Locked: v2 and v3" in outcome.text
    password = Path(f"{outcome.path}.password").read_text().strip()
    with restore(outcome) as restored:
        restored.launch()
        restored.wait_for_log("ready to serve client requests", deadline_s=DEADLINE_S)
        assert v2_status(restored, "GET", "/v2/keys/a") == 401
        assert "user name is empty" in Etcdctl(restored)("get", "kept", code=1)
        assert v2_status(restored, "DELETE", "/v2/auth/enable", None, password) == 200
        Etcdctl(restored)("--user", f"root:{password}", "auth", "disable")
        found = Contents.read(restored)
    assert (found.keys, found.v2) == ({b"kept": b"value"}, expected.v2)


def test_the_revision_bump_exceeds_an_earlier_one_that_no_file_records(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        with connect(member.start(DEADLINE_S)) as client:
            client.put("key", "value")
        member.stop()
        first = salvage(member.data_dir, tmp_path / "first.db")
    with restore(first) as restored:
        expected = Contents.read(restored.start(DEADLINE_S))
        restored.stop()
        shutil.rmtree(restored.data_dir / "member" / "snapshots")
        assert Contents.of_file(check_salvage(restored, expected).path).keys == {b"key": b"value"}


def test_an_uncommitted_tail_is_kept_but_does_not_disable_authentication(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clusters, "ClusterMember", StallingMember)
    with Cluster(Kind.ETCDPY, tmp_path, 2, steady=True) as cluster:
        leader = cluster.start(DEADLINE_S).leader(DEADLINE_S)
        (follower,) = cluster.followers()
        enable_v3_auth(leader)
        with connect(leader, "secret") as client:
            client.put("committed", "value")
            client.put("stores the commit index", "value")
            # Disabling waits for the quorum first, so the follower must respond, but store nothing.
            (follower.directory / "stalled").touch()
            for request in (client.auth.disable, partial(client.put, "uncommitted", "value")):
                is_logged = partial(try_to_log, request, leader, last_index_of(leader))
                wait_until(is_logged, DEADLINE_S, "the entry")
        follower.kill()
        leader.stop()
    outcome = salvage(leader.data_dir, tmp_path / "salvaged.db", "--assume-no-auth")
    assert "may never have been committed" in outcome.text
    assert "nothing is lost" not in outcome.text
    assert b"uncommitted" in Contents.of_file(outcome.path).keys
    assert read_auth(outcome) == (False, True)


def try_to_log(request, leader: Member, last_index: int) -> bool:
    """Send a request that cannot commit, and return whether the leader's log has grown."""
    with pytest.raises(Error):
        request(timeout=0.3)
    return last_index_of(leader) > last_index


def last_index_of(member: Member) -> int:
    found = re.search(
        rb"^etcdpy_raft_log_last_index (\d+)", member.request("GET", "/metrics").body, re.M
    )
    assert found is not None
    return int(found[1])


def read_auth(outcome: Outcome) -> tuple[bool, bool]:
    """Return whether the file has authentication enabled for v2, and for v3."""
    with BoltFile(outcome.path) as file:
        return is_v2_on(read_v2(file).tree), users_in(file, 0).is_enabled


def test_the_corrupt_alarm_ends_once_the_member_that_differs_is_replaced(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, "--corrupt-check-time=200ms", steady=True) as cluster:
        ctl = Etcdctl(cluster.start(DEADLINE_S).leader(DEADLINE_S))
        ctl("put", "key", "<right>")
        wrong = cluster.followers()[0]
        Contents.read(wrong)  # it has the write
        wrong.stop()
        forge_log_value(wrong, b"<right>", b"<wrong>")
        wrong.launch()
        wait_until(lambda: "CORRUPT" in ctl("alarm", "list"), DEADLINE_S, "the alarm")
        assert "corrupt cluster" in ctl("put", "key", "other", code=1)

        def read_hashes() -> dict[str, int]:
            found = ctl.json("endpoint", "hashkv", "--cluster", "-w", "json")
            return {one["Endpoint"]: one["HashKV"]["hash"] for one in found}

        hashes = read_hashes()
        counts = Counter(hashes.values())
        assert [url for url, one in hashes.items() if counts[one] == 1] == [wrong.client_url]
        replacement = cluster.replace(wrong)
        assert Contents.read(replacement).keys == {b"key": b"<right>"}
        assert len(set(read_hashes().values())) == 1
        ctl("alarm", "disarm")
        ctl("put", "key", "other")
        assert replacement.request("GET", "/readyz").status == 200


@pytest.mark.soak
def test_a_follower_that_has_installed_a_snapshot_can_be_salvaged(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *storage_options(30, 0), steady=True) as cluster:
        leader = cluster.start(DEADLINE_S).leader(DEADLINE_S)
        source = random.Random(1)
        follower = cluster.followers()[0]
        write_history(leader, source, 10)
        follower.kill()
        load(leader)
        follower.launch()
        follower.wait_for_log(INSTALLED, deadline_s=DEADLINE_S)
        write_history(leader, source, 10)
        expected = Contents.read(follower)
        follower.stop()
    assert check_salvage(follower, expected).code == 0
    for path in follower.data_dir.rglob("*.snapshot"):
        path.unlink()
    assert Contents.of_file(check_salvage(follower, expected).path).keys == expected.keys


@pytest.mark.soak
def test_the_v2_keys_before_a_block_that_every_snapshot_has_lost_are_kept(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start(DEADLINE_S)
        for number in range(1500):
            member.request("PUT", f"/v2/keys/dir/{number}", {"value": f"<{number}>".ljust(900)})
        expected = Contents.read(member)
        member.stop()
        first = salvage(member.data_dir, tmp_path / "first.db")
    restored = restore(first)  # it has one snapshot, and a log without these keys
    (path,) = restored.data_dir.rglob("*.snapshot")
    flip(path, path.read_bytes().index(b"<1000>"))
    found = Contents.of_file(check_salvage(restored, expected).path)
    assert found.v2.items() < expected.v2.items()
    assert len(found.v2) > 1000 - BLOCK_BYTES // 900


@pytest.mark.soak
def test_memory_does_not_grow_with_the_values(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--snapshot-count=100") as member:
        with connect(member.start(DEADLINE_S)) as client:
            for number in range(450):
                client.put(f"k/{number}", os.urandom(1 << 20))
        member.stop()
    script = (
        "import re, sys; from etcdpy.cli.main import main; main(sys.argv[1:]);"
        "print(re.search(r'VmHWM:\\s*(\\d+)', open('/proc/self/status').read())[1])"
    )
    command = [sys.executable, "-c", script, "salvage", member.data_dir, tmp_path / "salvaged.db"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert "keys: 450" in done.stdout
    assert int(done.stdout.split()[-1]) < 250 << 10
