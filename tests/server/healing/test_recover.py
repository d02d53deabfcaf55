"""`etcdpy recover` brings back a cluster that has lost its quorum, in one command."""

import json
import os
import re
import secrets
import signal
import subprocess

import pytest

from etcdpy import Client, CompactedError, Error
from etcdpy.base.manual import MANUAL
from etcdpy.server.engine.bump import BUMP_STEP
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.markers import recover_files
from etcdpy.store.markers.recover_files import RecoverRequest, Step
from tests.cli.etcdctl.in_process import run as etcdctl
from tests.harness.certificates import Authority
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import (
    KEYS,
    TIMERS,
    HealingCluster,
    keys_of,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.harness.metrics import metrics
from tests.harness.process import Kind, wait_until
from tests.harness.shipping import wait_until_shipped
from tests.server.healing.recover_command import recover

pytestmark = pytest.mark.slow

ACCEPT = "--accept-data-loss"
#: A survey must not report a member as lost because the machine is busy.
CONSTANTS = {
    "etcdpy.server.healing.recovery.POLL_S": 0.05,
    "etcdpy.server.healing.recovery.TIMEOUT_S": 30,
}
COMPARISON_TIMEOUT = "etcdpy.server.backup.shipping.comparing.TIMEOUT_S"
NO_LOSS = "No acknowledged write will be lost."


def run(member, *arguments, typed=""):
    """Run a command as `kubectl exec` would, with none of the member's flags."""
    done = subprocess.run(
        [*Kind.ETCDPY.command(), *arguments],
        env=member.environment(),
        input=typed,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    return done.returncode, done.stdout


def wait_until_status_names_the_command(member):
    arguments = ["cluster", "status", "--dial-timeout=500ms", "--command-timeout=500ms"]

    def is_named():
        _, out, err = etcdctl(arguments, {"ETCDCTL_ENDPOINTS": member.client_url}, b"", "/")
        return b"run 'etcdpy recover' on a survivor" in out + err

    wait_until(is_named, DEADLINE_S, "the status names the command")


def start(cluster):
    for member in cluster.members:
        member.constants |= CONSTANTS
    return cluster.start().members


def exchange(member, request):
    """Do one step of the command, and return the member's reply."""
    recover_files.send(OsFiles(), request)
    return wait_for_reply(member, request)


def wait_for_reply(member, request):
    path = str(member.data_dir)
    wait_until(lambda: not recover_files.find_requests(OsFiles(), path), DEADLINE_S, "a reply")
    return recover_files.take_reply(OsFiles(), request)


def test_two_of_three_disks_are_lost(tmp_path):
    backup = tmp_path / "backup"
    with HealingCluster(tmp_path, 3, f"--backup-url={backup}", size=3, steady=False) as cluster:
        a, b, c = cluster.members
        a.options += (f"--audit-log={a.directory / 'audit.log'}",)
        start(cluster)
        code, output = recover(a, ACCEPT, "--confirm-stopped=m2,m3")
        assert (code, "nothing to recover" in output or "is a quorum" in output) == (1, True)
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            revision = client.get_prefix("/key/").revision
        wait_until_shipped(cluster.members, DEADLINE_S)
        old_timelines = {path.name for path in backup.glob("2*")}
        for member in (b, c):
            wipe(member)
        for member in (b, c):
            member.launch()
        wait_for_reason(b, "run 'etcdpy recover' on a survivor")
        wait_until_status_names_the_command(a)

        code, output = recover(a, typed="yes\n")
        assert (code, output.split()[-1]) == (1, ACCEPT)
        assert re.search(r"m2 \(voter \w+\): lost: it has no usable data", output)
        assert f"The backup at {backup} has no write that this member lacks." in output
        for flags, typed in [((), ""), (("--confirm-stopped=m2",), "yes\n")]:
            code, output = recover(a, ACCEPT, *flags, typed=typed)
            assert (code, output.split()[-1]) == (1, "--confirm-stopped=m2,m3")
        assert "recovering" not in a.log_text()

        own_id = a.id
        pid = a.pid
        code, output = recover(a, ACCEPT, typed="yes\n", runner=run)
        assert (code, f"with the data of revision {revision}." in output) == (0, True)
        cluster.wait_for_voters(cluster.members)
        assert (a.id, a.pid) == (own_id, pid)
        assert [keys_of(member) for member in cluster.members] == 3 * [KEYS]
        with Client(b.client_url, timeout=DEADLINE_S) as client:
            assert client.get_prefix("/key/").revision > revision + BUMP_STEP
            with (
                pytest.raises(CompactedError),
                client.watch_prefix("/key/", start_revision=revision + 1) as watch,
            ):
                next(watch)
        assert c.request("GET", "/v2/keys/").index > BUMP_STEP
        assert cluster.count_actions("recover") == 1
        audit = a.directory / "audit.log"
        wait_until(lambda: '"recover"' in audit.read_text(), DEADLINE_S, "the audit record")
        wait_until_shipped(cluster.members, DEADLINE_S)
        assert {path.name for path in backup.glob("2*")} > old_timelines
        assert not [*a.data_dir.glob("recover.*")]
        assert "Traceback" not in cluster.log_tail()
        assert "invalid file" not in a.log_text()


def test_a_backup_with_later_writes_is_pointed_out_and_keeps_them(tmp_path):
    backup = tmp_path / "backup"
    with Cluster(Kind.ETCDPY, tmp_path, 3, *TIMERS, f"--backup-url={backup}") as cluster:
        a, *lost = start(cluster)
        write_keys(a)
        wait_until_shipped(cluster.members, DEADLINE_S)
        a.stop()
        write_keys(lost[0], ["/key/later"])
        wait_until_shipped(lost, DEADLINE_S)
        for member in lost:
            member.kill()
        (timeline,) = backup.glob("2*")
        a.launch()

        code, output = recover(a, ACCEPT)
        assert code == 1
        assert output.index("later writes") < output.index("Type 'yes'")
        assert re.search(rf"later writes .* up to revision {len(KEYS) + 2} at 20\d\d-", output)
        assert f"loses less; see {MANUAL}/runbooks/restore-from-backup.md" in output

        assert recover(a, ACCEPT, "--confirm-stopped=m2,m3")[0] == 0
        a.wait_ready()
        assert keys_of(a) == KEYS
        wait_until_shipped([a], DEADLINE_S)
        rehearsal = run(a, "restore", str(backup), "--dry-run", "--timeline", timeline.name)[1]
        assert f"keys: {len(KEYS) + 1}" in rehearsal


def test_a_deposed_leader_with_a_longer_log_is_still_behind_the_backup(tmp_path):
    backup = tmp_path / "backup"
    unreplicated_count = 10
    with Cluster(Kind.ETCDPY, tmp_path, 3, *TIMERS, f"--backup-url={backup}") as cluster:
        a, *lost = cluster.members
        a.options += ("--election-timeout=30000",)  # it keeps leading without its followers
        start(cluster)
        with Client(cluster.client_urls, timeout=DEADLINE_S) as client:
            client.maintenance.move_leader(int(a.id, 16))
        write_keys(a)
        wait_until_shipped(cluster.members, DEADLINE_S)
        for member in lost:
            member.send_signal(signal.SIGSTOP)
        with Client(a.client_url, timeout=0.2) as client:
            for _ in range(unreplicated_count):
                with pytest.raises(Error):
                    client.put("/unreplicated", "")
        for member in cluster.members:
            member.kill()
        cluster.restart(lost)
        write_keys(lost[0], ["/key/later"])
        wait_until_shipped(lost, DEADLINE_S)
        lost_index = metrics(lost[0].client_url)["etcd_server_proposals_committed_total", ""]
        for member in lost:
            member.kill()
        a.launch()

        code, output = recover(a, ACCEPT)
        assert int(re.search(r"this member\): log ends at index (\d+)", output)[1]) > lost_index
        assert (code, "has later writes than this member" in output) == (1, True)


def test_no_promise_is_made_if_the_backup_is_ahead(tmp_path):
    backup = tmp_path / "backup"
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS, f"--backup-url={backup}") as cluster:
        a, b = start(cluster)
        write_keys(a)
        wait_until_shipped(cluster.members, DEADLINE_S)
        b.kill()
        assert NO_LOSS in recover(a)[1]
        (timeline,) = backup.glob("2*")
        (timeline / "checkpoints" / f"{9000:020d}-8000-1800000000000-{0:016x}").touch()
        code, output = recover(a, "--confirm-stopped=m2")
        assert (code, NO_LOSS in output) == (1, False)
        assert "up to revision 8000 at 2027-01-15T08:00:00Z" in output
        assert recover(a, ACCEPT, "--confirm-stopped=m2")[0] == 0
        a.wait_for_log("acknowledged writes may be lost")


def test_a_backup_that_cannot_be_compared_does_not_block_a_recovery(tmp_path):
    backup = tmp_path / "backup"
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS, f"--backup-url={backup}") as cluster:
        a, b = start(cluster)
        write_keys(a)
        wait_until_shipped(cluster.members, DEADLINE_S)
        b.kill()
        a.kill()
        a.launch()
        (timeline,) = backup.glob("2*")
        failure = "Warning: cannot compare this member with the backup: "

        newer = backup / "29990101T000000Z-00000000"
        newer.mkdir()
        assert f"{failure}{backup} has the newer timeline {newer.name}" in recover(a)[1]
        newer.rmdir()
        timeline.rename(tmp_path / "unmounted")
        assert f"{failure}{backup} has no checkpoint" in recover(a)[1]
        (tmp_path / "unmounted").rename(timeline)
        segments = [*timeline.glob("log/0*")]
        for path in segments:
            path.write_bytes(b"damaged")
        assert re.search(f"{failure}.* is damaged", recover(a)[1])

        a.kill()
        for path in segments:  # opening a pipe hangs like a network file system
            path.unlink()
            os.mkfifo(path)
        a.constants[COMPARISON_TIMEOUT] = 0.2
        a.launch()
        code, output = recover(a, ACCEPT, "--confirm-stopped=m2")
        assert (code, f"{failure}{backup} has not responded" in output) == (0, True)
        a.wait_ready()
        assert keys_of(a) == KEYS


def test_lost_members_that_return_rejoin_and_keep_the_writes_that_only_they_have(tmp_path):
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        a, b, c = start(cluster)
        assert keys_of(a) == KEYS
        a.kill()
        write_keys(b, ["/key/lost"])
        assert keys_of(c) == [*KEYS, "/key/lost"]
        for member in (b, c):
            member.kill()

        # A confirmation does not outlast the process that made the survey.
        a.launch()
        request = RecoverRequest(str(a.data_dir), secrets.token_hex(8), Step.SURVEY)
        assert exchange(a, request).lost == ("m2", "m3")
        wait_until_status_names_the_command(a)
        a.kill()
        a.launch()
        assert "run the command again" in exchange(a, request._replace(step=Step.CONFIRM)).problem

        code, output = recover(a, ACCEPT, "--confirm-stopped=m2,m3")
        assert (code, "no --backup-url, so no backup was compared" in output) == (0, True)
        a.kill()
        cluster.restart([a])
        write_keys(a, ["/key/new"])
        for member in (b, c):
            member.launch()
        cluster.wait_for_voters(cluster.members, but=b.id)
        for member in (b, c):
            assert keys_of(member) == [*KEYS, "/key/new"]
            member.wait_for_log("may have writes that this cluster lacks")
        old_data = b.data_dir / "member" / "set-aside" / "1"
        saved = tmp_path / "saved.db"
        assert f"keys: {len(KEYS) + 1}\n" in run(b, "salvage", str(old_data), str(saved))[1]


def test_a_returning_majority_acknowledges_no_write_once_it_knows_of_the_recovery(tmp_path):
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        a, b, c = start(cluster)
        assert keys_of(a) == KEYS
        b.kill()
        c.kill()
        assert recover(a, ACCEPT, "--confirm-stopped=m2,m3")[0] == 0
        a.wait_ready()
        linger = "etcdpy.cluster.membership.members.LINGER_S"
        for member in (b, c):
            member.constants[linger] = 10 * DEADLINE_S
            member.launch()
            member.wait_for_log("removed member", deadline_s=DEADLINE_S)

        def is_acknowledged():
            responses = (one.try_request("PUT", "/v2/keys/lost", {"value": "x"}) for one in (b, c))
            return any(one is not None and one.status < 300 for one in responses)

        with pytest.raises(Exception, match="a write is acknowledged"):
            wait_until(is_acknowledged, 3, "a write is acknowledged")

        for member in (b, c):
            member.kill()
            del member.constants[linger]
            member.launch()
        cluster.wait_for_voters(cluster.members, but=b.id)
        assert keys_of(b) == keys_of(c) == KEYS


def test_one_of_two_voters_has_every_write_and_needs_no_repair_flags(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        a, b = start(cluster)
        write_keys(a)
        b.kill()
        code, output = recover(a, "--confirm-stopped", "m2")
        assert code == 0
        assert NO_LOSS in output
        assert "etcdctl member add" in output
        a.wait_ready()
        assert keys_of(a) == KEYS
        assert [one["id"] for one in a.request("GET", "/v2/members").json()["members"]] == [a.id]
        assert "nothing to recover" in recover(a, "--confirm-stopped", "m2")[1]
        b.launch()
        assert b.wait_exit(DEADLINE_S) == 0
        assert "permanently removed" in b.log_text()
        a.stop()
        assert "shutting down" in a.log_text()
        assert run(a, "verify", str(a.data_dir))[0] == 0


@pytest.mark.soak
def test_a_survivor_that_the_corrupt_alarm_names_is_not_chosen(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        a, b = start(cluster)
        write_keys(a)
        alarm = {"action": "ACTIVATE", "memberID": str(int(a.id, 16)), "alarm": "CORRUPT"}
        assert a.request("POST", "/v3/maintenance/alarm", json.dumps(alarm).encode()).status == 200
        b.kill()
        wait_until(lambda: "may have diverged;" in recover(a)[1], DEADLINE_S, "the refusal")
        a.kill()
        b.launch()
        assert recover(b, ACCEPT, "--confirm-stopped=m1")[0] == 0
        b.wait_ready()
        assert keys_of(b) == KEYS


@pytest.mark.soak
def test_the_survivor_with_the_most_recent_log_recovers_with_tls_and_auth(tmp_path, monkeypatch):
    https = property(lambda member: f"https://127.0.0.1:{member.peer_port}")
    monkeypatch.setattr(ClusterMember, "peer_url", https)
    authority = Authority(tmp_path)
    flags = (*authority.issue("peer").flags("peer-"), f"--peer-trusted-ca-file={authority.path}")
    with HealingCluster(tmp_path, 5, *flags, "--peer-client-cert-auth", steady=False) as cluster:
        behind, ahead, *lost = start(cluster)
        behind.kill()
        write_keys(ahead, ["/key/later"])
        root = {"user": "root", "password": "secret", "timeout": DEADLINE_S}
        with Client(ahead.client_url, timeout=DEADLINE_S) as client:
            client.auth.add_user("root", "secret")
            client.auth.add_role("root")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        for member in lost:
            wipe(member)
        ahead.kill()  # a leader could still send its log
        ahead.launch()
        behind.launch()
        for member in (ahead, behind):
            member.wait_for_log("listening for peers")
        confirmed = (ACCEPT, "--confirm-stopped=m3,m4,m5")
        wait_until(lambda: behind.probe("/livez") and ahead.probe("/livez"), DEADLINE_S, "probes")
        code, output = recover(behind, *confirmed)
        assert (code, "m2 has a more recent log; run the command there" in output) == (1, True)
        assert recover(ahead, *confirmed)[0] == 0
        wait_until(lambda: "recovered the cluster" in ahead.log_text(), DEADLINE_S, "the start")
        with Client(ahead.client_url, **root) as client:
            assert client.auth.status().is_enabled
            client.auth.disable()
        for member in lost:
            member.launch()
        cluster.wait_for_voters(cluster.members, but=behind.id)
        assert [keys_of(member) for member in cluster.members] == 5 * [[*KEYS, "/key/later"]]
        behind.wait_for_log("may have writes that this cluster lacks")  # a recovery is no proof
        assert (behind.data_dir / "member/set-aside/1").is_dir()


def test_no_promise_is_made_just_after_a_voter_was_removed(tmp_path):
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        for member in cluster.members:
            member.options = cluster.options
        a, b, c = start(cluster)
        cluster.remove(c, through=[a])
        c.kill()
        keys_of(a)
        b.kill()
        code, output = recover(a, ACCEPT, "--confirm-stopped=m2")
        assert code == 0, output
        assert NO_LOSS not in output
        assert keys_of(a) == KEYS
