"""What wrapper scripts look for in the log and in the process table, as etcd 3.5.30 shows it."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.etcdctl.in_process import run
from tests.conformance.v3.permission_matrix import Caller
from tests.conformance.v3.player import Player
from tests.harness import commands
from tests.harness.cluster import Cluster, request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, run_to_end, wait_until

KINDS = [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)]

# Bitnami's start script searches the log for these strings to decide whether a member still
# belongs to its cluster.
ESTABLISHED = "established TCP streaming connection with remote peer"
WRONG_MEMBER = "ignored streaming request; ID mismatch"
WRONG_CLUSTER = '"error":"cluster ID mismatch"'
FATAL = '"level":"fatal"'
MOVED = "which is not its peer URL"  # only etcdpy logs this

MAINTENANCE = (
    "compact tree index",
    "finished scheduled compaction",
    "starting defragment",
    "finished defragmenting directory",
    "finished defragment",
    "sending database snapshot to client",
    "sending database sha256 checksum to client",
    "successfully sent database snapshot to client",
)


def wait_for(member: Member, text: str) -> None:
    wait_until(
        lambda: text in member.log_path.read_text(), DEADLINE_S, f"{text} in {member.name}'s log"
    )


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.etcd_since("3.5")
def test_the_log_shows_whether_a_member_belongs_to_its_cluster(kind: Kind, tmp_path: Path) -> None:
    with (
        Cluster(kind, tmp_path, 3, steady=False) as cluster,
        Member(kind, tmp_path / "other") as outsider,
    ):
        healthy, gone, misplaced = cluster.members
        misplaced.options = ("--logger=zap",)
        cluster.start()
        for member in cluster.members:
            wait_for(member, ESTABLISHED)
        gone.kill()
        misplaced.kill()
        outsider.peer_port, misplaced.peer_port = misplaced.peer_port, gone.peer_port
        # The outsider starts first. Once etcdpy has reached a member at a new address, it has no
        # reason to dial the old one.
        outsider.launch()
        wait_for(healthy, WRONG_CLUSTER)
        misplaced.launch()
        # For the same reason, it may find out who is at the address before it dials `gone` there.
        # It forgets that when it restarts.
        wait_until(
            lambda: WRONG_MEMBER in misplaced.log_text() or MOVED in healthy.log_text(),
            DEADLINE_S,
            "a dial at the new address",
        )
        if MOVED in healthy.log_text():
            healthy.kill()
            healthy.launch()
        wait_for(misplaced, f'"msg":"{WRONG_MEMBER}"')
        wait_for(outsider, "request cluster ID mismatch")
        assert WRONG_MEMBER not in healthy.log_path.read_text()
        log = outsider.log_path.read_text()
        assert not [line for line in (ESTABLISHED, WRONG_MEMBER, WRONG_CLUSTER) if line in log]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.etcd_since("3.5")
def test_compaction_defragmentation_and_backup_are_logged(kind: Kind, tmp_path: Path) -> None:
    with (
        Member(kind, tmp_path, "--logger=zap") as member,
        Player(member.start().client_url) as player,
    ):
        caller = Caller(player)
        caller.ask("KV/Put", {"key": "a"})
        caller.ask("KV/Compact", {"revision": 2, "physical": True})
        caller.ask("Maintenance/Defragment", {})
        assert request_json(member.client_url, "POST", "/v3/maintenance/snapshot", {}).status == 200
        for line in MAINTENANCE:
            wait_for(member, f'"msg":"{line}"')
        wait_for(member, '"msg":"finished scheduled compaction","compact-revision":2,"took":')


class Scripted(Member):
    """A member that is started by a script named `etcd`, like the one that pip installs."""

    def arguments(self) -> list[str]:
        script = self.directory / "etcd"
        script.write_text("import sys\nfrom etcdpy.__main__ import main\nsys.exit(main())\n")
        return [sys.executable, str(script), *super().arguments()[len(self.kind.command()) :]]


@pytest.mark.slow
def test_pidof_and_pgrep_find_a_member_started_as_etcd(tmp_path: Path) -> None:
    with Scripted(Kind.ETCDPY, tmp_path, "--discovery-password=secret") as member:
        process = Path(f"/proc/{member.start().pid}")
        assert (process / "comm").read_text() == "etcd\n"
        args = (process / "cmdline").read_text().replace("\0", " ").split()
        assert args == ["etcd", *member.arguments()[2:-1], "--discovery-password=********"]
        assert "PYTHONPATH=" in (process / "environ").read_text()
        for command in (["pidof", "etcd"], ["pgrep", "-x", "etcd"]):
            if shutil.which(command[0]):
                assert str(member.pid) in subprocess.check_output(command, text=True).split()


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.etcd_since("3.5")
@pytest.mark.parametrize(
    ("flags", "count"),
    [
        (["--auth-token=x"], 1),
        (["--auth-token=x", "--logger=zap"], 1),
        (["--auth-token=x", "--log-level=fatal"], 1),
        # A typo must not log a fatal line, on which Bitnami's script deletes the data directory.
        (["--heartbeat-interval=1000", "--election-timeout=10"], 0),
    ],
)
def test_a_fatal_exit_has_one_json_line(
    kind: Kind, flags: list[str], count: int, tmp_path: Path
) -> None:
    with Member(kind, tmp_path, *flags) as member:
        member.launch()
        assert member.wait_exit() == 1
    lines = [line for line in member.log_path.read_text().splitlines() if FATAL in line]
    assert len(lines) == count
    assert all("invalid auth options" in str(json.loads(line)) for line in lines)


def test_a_failed_discovery_has_a_fatal_line(tmp_path: Path) -> None:
    flags = [f"--listen-peer-urls=http://127.0.0.1:{free_port()}", "--discovery=%zz"]
    flags += [
        f"--{one}-client-urls=http://127.0.0.1:{free_port()}" for one in ("listen", "advertise")
    ]
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, *flags)
    assert (code, sum(FATAL in line for line in lines)) == (1, 1), lines


def test_a_restore_logs_the_members_that_it_adds(tmp_path: Path) -> None:
    file = str(tmp_path / "backup.db")
    with Member(Kind.ETCDPY, tmp_path) as member:
        save = ["--endpoints", member.start().client_url, "snapshot", "save", file]
        subprocess.run([*commands.ETCDCTL, *save], check=True)
    # The IDs are those of etcdutl 3.5.30.
    args = [
        "snapshot",
        "restore",
        file,
        "--name=a",
        "--initial-advertise-peer-urls=http://127.0.0.1:1",
    ]
    args.append("--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2")
    log = run([*args, "--data-dir=plain"], {}, b"", str(tmp_path))[2].decode()
    assert "added member 43ccf13c9d84d8d2 [http://127.0.0.1:2] to cluster 3d93f952f49292c8" in log
    assert "added member 58a88bf978398f80 [http://127.0.0.1:1]" in log
    _, lines = run_to_end(Kind.ETCDPY, tmp_path, *args, "--data-dir=json", "--logger=zap")
    added = [line for line in map(json.loads, lines) if line["msg"] == "added member"]
    assert [line["added-peer-id"] for line in added] == ["43ccf13c9d84d8d2", "58a88bf978398f80"]


def test_unreachable_peers_are_logged_without_python_exception_details(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, steady=False) as cluster:
        cluster.start()
        survivor = cluster.members[0]
        # Only the first failure is logged, and a dying process may still accept and reset a dial.
        for member in reversed(cluster.members):
            member.kill()
        log = survivor.log_text()
        survivor.launch()
        log += survivor.wait_for_log("connect: connection refused")
    assert not re.search(r"Errno|ssl:|\('|0x[0-9a-f]{8}|[a-z]Error\b", log)
