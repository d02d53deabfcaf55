"""`etcdpy backup log` lists the changes under a prefix, and the state before each can be read."""

import json
import shlex
import signal
import tempfile

import pytest

from etcdpy.cli.common import command
from etcdpy.cli.etcdctl.etcdctl import main as v3_main
from etcdpy.cli.etcdctl.v2.etcdctl import main as v2_main
from etcdpy.cli.restore import log_command
from etcdpy.mvcc import command as v3
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.restore.continuous.times import format_time_ms
from etcdpy.tree.command import CommandKind
from tests.cli.etcdctl import in_process
from tests.harness.process import Kind, Member, wait_until
from tests.harness.restore_commands import etcdctl, etcdpy
from tests.harness.shipping import key_flag, wait_for_checkpoints, wait_until_shipped
from tests.harness.v2_commands import apply_v2
from tests.server.restore.continuous import backups

# etcdctl leaves its connections to the end of its process, which is the test's process here.
pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning")


@pytest.fixture
def log(tmp_path, capsys):
    def run(prefix, *flags, code=0):
        args = ["backup", "log", str(tmp_path), prefix, *flags]
        assert command.run(log_command.COMMAND, args, pytest.fail) == code
        output, errors = capsys.readouterr()
        return output.splitlines(), errors

    return run


def started(path):
    cluster = backups.Source(path)
    cluster.put(b"/app/old", b"")
    cluster.checkpoint()
    return cluster


def rows_of(lines):
    """Return the rows without the headings, the time and the padding."""
    return [" ".join(line.split()[1:]) for line in lines[1:]]


def test_v3_changes_are_listed_and_a_large_deletion_is_one_row(tmp_path, log):
    cluster = started(tmp_path)
    cluster.apply_v3(v3.LEASE_GRANT, rpc.LeaseGrantRequest(ID=10, TTL=5))
    cluster.apply_v3(v3.PUT, rpc.PutRequest(key=b"/app/\x1b\n\xff", value=b"abc", lease=10))
    cluster.put(b"/other", b"")
    cluster.apply_v3(v3.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=10))
    puts = [{"request_put": {"key": b"/app/%02d" % number}} for number in range(10)]
    cluster.apply_v3(v3.TXN, rpc.TxnRequest(success=puts))
    cluster.apply_v3(v3.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"/", range_end=b"0"))
    cluster.apply_v3(v3.COMPACT, rpc.CompactionRequest(revision=7))
    cluster.ship()
    lines, errors = log("/app/")
    assert rows_of(lines) == [
        r"v3 3 --rev 2 put /app/\x1b\n\xff (3 B, lease 000000000000000a)",
        r"v3 5 --rev 4 revoke /app/\x1b\n\xff (lease 000000000000000a)",
        *[f"v3 6 --rev 5 put /app/{number:02} (0 B)" for number in range(10)],
        "v3 7 --rev 6 delete 11 keys, from /app/00 to /app/old",
    ]
    assert errors.endswith(f"  etcdctl restore /app/ --from {tmp_path} --rev 6\n")
    time = format_time_ms(cluster.time_ms(7))
    (line,), _ = log("/app/", "--since", time, "-w", "json")
    assert json.loads(line) == {
        "time": time,
        "api": "v3",
        "timeline": backups.FIRST,
        "revision": 7,
        "index": 7,
        "before": {"revision": 6, "index": 6},
        "action": "delete",
        "key": "/app/00",
        "lastKey": "/app/old",
        "count": 11,
        "valueBytes": None,
        "lease": None,
        "user": None,
    }
    for flags in (["--api", "v2"], ["--since", "1s"]):
        lines, errors = log("/app/", *flags)
        assert (lines, "No changes under /app/" in errors) == ([], True)


def test_v2_changes_include_expiry_and_the_removal_of_a_parent(tmp_path, log):
    cluster, due_ns = started(tmp_path), 2 * 10**18
    apply_v2(cluster, CommandKind.SET, b"/top/app/a/b", value=b"1")
    apply_v2(cluster, CommandKind.SET, b"/top/apple", value=b"1")
    for number in range(11):
        apply_v2(cluster, CommandKind.SET, b"/top/app/%02d" % number, expiration_ns=due_ns)
    apply_v2(cluster, CommandKind.SYNC, b"", now_ns=due_ns, limit=100)
    apply_v2(cluster, CommandKind.DELETE, b"/top", is_recursive=True)
    apply_v2(cluster, CommandKind.SET, b"/top/other")
    apply_v2(cluster, CommandKind.DELETE, b"/top", is_recursive=True)
    cluster.ship()
    rows = rows_of(log("/top/app/")[0])
    assert rows[:1] + rows[12:] == [
        "v2 - --index 1 put /top/app/a/b (1 B)",
        "v2 - --index 14 expire 11 keys, from /top/app/00 to /top/app/10",
        "v2 - --index 15 delete /top/ (with 4 below it)",
    ]
    assert log("/top/app/", "--api", "v3")[0] == []


def test_gaps_other_timelines_and_damage_are_reported(tmp_path, log):
    cluster = backups.usual_source(tmp_path)
    backups.paths_in(tmp_path, "log")[2].unlink()
    backups.add_timeline(tmp_path, backups.START_MS + backups.DAY_MS, 99)
    assert f"Timeline {backups.FIRST} is not listed" in log("large")[1]
    flags = ["--timeline", backups.FIRST, "-w", "json"]
    lines, errors = log("large", *flags)
    puts = [one for one in map(json.loads, lines) if one["action"] == "put"]
    assert [one["revision"] for one in puts] == [cluster.revisions[at] for at in (11, 31, 41)]
    assert "has no segment with entries 21 to 30" in errors
    backups.damage(backups.paths_in(tmp_path, "log")[1])
    assert "cannot be listed" in log("large", *flags, code=1)[1]
    assert log("large", *flags, "--since", format_time_ms(cluster.time_ms(31)))[0]


def test_a_signal_leaves_no_copy_of_the_backup_behind(tmp_path, tmp_path_factory, log, monkeypatch):
    backups.usual_source(tmp_path)
    scratch, left = tmp_path_factory.mktemp("scratch"), []
    monkeypatch.setattr(tempfile, "tempdir", str(scratch))
    monkeypatch.setattr(log_command, "say", lambda _: signal.raise_signal(signal.SIGTERM))
    previous = signal.signal(signal.SIGTERM, lambda *_: left.append(list(scratch.iterdir())))
    try:
        with pytest.raises(KeyboardInterrupt):
            log("large")
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert left == [[]]


@pytest.mark.soak
def test_the_printed_command_undoes_a_deletion_in_each_api(tmp_path):
    url, key = tmp_path / "backup", key_flag(tmp_path)
    with Member(Kind.ETCDPY, tmp_path, f"--backup-url={url}", key) as member:
        member.start()
        etcdctl(member, "put", "/app/a", "three")
        wait_for_checkpoints([member], 60)
        member.request("PUT", "/v2/keys/dir/a?value=two")
        lease = etcdctl(member, "lease", "grant", "3").split()[1]
        etcdctl(member, "put", "/app/lock", "", "--lease", lease)
        wait_until(lambda: not etcdctl(member, "get", "/app/lock"), 60, "the lease's expiry")
        etcdctl(member, "del", "--prefix", "/app/")
        member.request("DELETE", "/v2/keys/dir?recursive=true")
        wait_until_shipped([member], 60)
        for prefix, row in {"/app/": f"expire  /app/lock (lease {lease})", "/dir": "/dir/"}.items():
            code, output, errors = etcdpy(tmp_path, "backup", "log", url, prefix, key, "--since=1h")
            assert (code, row in output) == (0, True), errors
            variable, _, line = errors.splitlines()[-1].partition("etcdctl ")
            main = {"": v3_main, "ETCDCTL_API=2": v2_main}[variable.strip()]
            args = ["--endpoints", member.client_url, *shlex.split(line), "--yes"]
            code, _, problems = in_process.run(args, {}, b"", str(tmp_path), main)
            assert code == 0, problems
        assert etcdctl(member, "get", "--prefix", "/app/") == "/app/a\nthree\n"
        assert member.request("GET", "/v2/keys/dir/a").json()["node"]["value"] == "two"
