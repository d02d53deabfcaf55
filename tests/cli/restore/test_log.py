"""`etcdpy backup log` lists the changes under a prefix, and the state before each can be read."""

import json
import shlex
import signal
import tempfile

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.cli.common import command
from etcdpy.cli.etcdctl.etcdctl import main as v3_main
from etcdpy.cli.etcdctl.v2.etcdctl import main as v2_main
from etcdpy.cli.restore import log_command
from etcdpy.mvcc import command as v3
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.interval import prefix_end
from etcdpy.server.backup.directory import DirectoryTarget
from etcdpy.server.restore.continuous.extracting import Source, open_v2, open_v3
from etcdpy.server.restore.continuous.spooling import Spool
from etcdpy.server.restore.continuous.times import format_time_ms
from etcdpy.tree.command import CommandKind
from tests.cli.etcdctl import in_process
from tests.harness.deadlines import DEADLINE_S
from tests.harness.kubernetes_objects import ACTIVE, TERMINATING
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
    assert errors.endswith(f"  ETCDCTL_API=3 etcdctl restore /app/ --from {tmp_path} --deleted 7\n")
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
        "modifiedIndex": None,
        "ttl": None,
        "prevValue": None,
        "value": None,
    }
    for flags in (["--api", "v2"], ["--since", "1s"]):
        lines, errors = log("/app/", *flags)
        assert (lines, "No changes under /app/" in errors) == ([], True)


def test_v2_changes_include_expiry_and_the_removal_of_a_parent(tmp_path, log):
    cluster = started(tmp_path)
    due_ns = 2 * 10**18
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
        "v2 - --log-index 1 put /top/app/a/b (index 1, 1 B)",
        "v2 - --log-index 14 expire 11 keys, from /top/app/00 to /top/app/10",
        "v2 - --log-index 15 delete /top/ (with 4 below it, index 25)",
    ]
    assert log("/top/app/", "--api", "v3")[0] == []


def test_values_are_shown_only_on_request(tmp_path, log):
    cluster = started(tmp_path)
    with_ttl = {"now_ns": 2 * 10**18, "expiration_ns": 2 * 10**18 + 60 * 10**9}
    apply_v2(cluster, CommandKind.SET, b"/app/a", value=b"")
    apply_v2(cluster, CommandKind.SET, b"/app/a", value=b'"x"\n\xff', **with_ttl)
    apply_v2(cluster, CommandKind.DELETE, b"/app/a")
    cluster.put(b"/app/old", b"new")
    cluster.apply_v3(v3.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"/app/old"))
    cluster.ship()
    assert [row for row in log("/app/")[0] if "->" in row] == []
    assert rows_of(log("/app/", "--values")[0]) == [
        'v2 - --log-index 1 put /app/a (index 1, 0 B): none -> ""',
        r'v2 - --log-index 2 put /app/a (index 2, TTL 60, 5 B): "" -> "\"x\"\n\xff"',
        r'v2 - --log-index 3 delete /app/a (index 3): "\"x\"\n\xff" -> none',
        'v3 3 --rev 2 put /app/old (3 B): "" -> "new"',
        'v3 4 --rev 3 delete /app/old: "new" -> none',
    ]
    row = json.loads(log("/app/", "--values", "-w", "json")[0][1])
    assert (row["modifiedIndex"], row["ttl"], row["prevValue"]) == (2, 60, "")


def test_the_revision_is_left_out_without_v3_data(tmp_path, log):
    cluster = backups.Source(tmp_path)
    apply_v2(cluster, CommandKind.SET, b"/old")
    cluster.checkpoint()
    apply_v2(cluster, CommandKind.SET, b"/app", value=b"1")
    cluster.ship()
    lines, _ = log("/app")
    assert "REVISION" not in lines[0]
    assert rows_of(lines) == ["v2 --log-index 1 put /app (index 2, 1 B)"]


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
    scratch = tmp_path_factory.mktemp("scratch")
    left = []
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
    url = tmp_path / "backup"
    key = key_flag(tmp_path)
    with Member(Kind.ETCDPY, tmp_path, f"--backup-url={url}", key) as member:
        member.start()
        etcdctl(member, "put", "/app/a", "three")
        wait_for_checkpoints([member], DEADLINE_S)
        member.request("PUT", "/v2/keys/dir/a?value=two")
        lease = etcdctl(member, "lease", "grant", "3").split()[1]
        etcdctl(member, "put", "/app/lock", "", "--lease", lease)
        wait_until(
            lambda: not etcdctl(member, "get", "/app/lock"), DEADLINE_S, "the lease's expiry"
        )
        etcdctl(member, "del", "--prefix", "/app/")
        member.request("DELETE", "/v2/keys/dir?recursive=true")
        wait_until_shipped([member], DEADLINE_S)
        for prefix, row in {"/app/": f"expire  /app/lock (lease {lease})", "/dir": "/dir/"}.items():
            code, output, errors = etcdpy(tmp_path, "backup", "log", url, prefix, key, "--since=1h")
            assert (code, row in output) == (0, True), errors
            variable, _, line = errors.splitlines()[-1].partition("etcdctl ")
            main = {"ETCDCTL_API=3": v3_main, "ETCDCTL_API=2": v2_main}[variable.strip()]
            args = ["--endpoints", member.client_url, *shlex.split(line), "--yes"]
            code, _, problems = in_process.run(args, {}, b"", str(tmp_path), main)
            assert code == 0, problems
        assert etcdctl(member, "get", "--prefix", "/app/") == "/app/a\nthree\n"
        assert member.request("GET", "/v2/keys/dir/a").json()["node"]["value"] == "two"


def delete(cluster, key):
    cluster.apply_v3(v3.DELETE_RANGE, rpc.DeleteRangeRequest(key=key))


def suggested(errors):
    """Return the keys and values that the suggested command reads, and its flags."""
    words = shlex.split(errors.splitlines()[-1])
    prefix, url, first_and_last = (words[words.index("restore") + at] for at in (1, 3, 5))
    first, _, last = first_and_last.partition("..")
    source = Source(url, deleted=(int(first), int(last or first)))
    if words[0] == "ETCDCTL_API=2":
        with open_v2(source, prefix) as found:
            return {one.path: one.value for one in found.keys()}, words[8:]  # noqa: SIM118
    with open_v3(source, prefix.encode(), prefix_end(prefix.encode())) as found:
        return {one.key: one.value for one in found.keys()}, words[8:]  # noqa: SIM118


def test_a_run_is_one_row_and_only_its_keys_are_suggested(tmp_path, log):
    cluster = started(tmp_path)
    keys = [b"/registry/configmaps/shop/%02d" % number for number in range(12)]
    during = b"/registry/rolebindings/other/a"
    later = b"/registry/rolebindings/shop/b"
    for key in (*keys, during, later):
        cluster.put(key, b"v")
    for key in (*keys[:6], during, *keys[6:]):
        delete(cluster, key)
    for _ in range(4):  # a lock that comes and goes does not prolong the run
        cluster.put(b"/registry/leases/shop/lock", b"")
        delete(cluster, b"/registry/leases/shop/lock")
    delete(cluster, later)
    cluster.ship()
    lines, errors = log("/registry/")
    assert rows_of(lines)[14:16] == [
        f"v3 17..29 --rev 16 delete 12 keys, from {keys[0].decode()} to {keys[-1].decode()}",
        f"v3 23 --rev 22 delete {during.decode()}",
    ]
    assert suggested(errors) == (dict.fromkeys(keys, b"v"), [])
    assert len(log("/registry/", "-w", "json")[0]) == 36
    assert log("/registry/*")[0] == lines  # as `etcdctl top` prints a prefix


def test_a_busy_directory_does_not_push_a_small_accident_out_of_the_list(tmp_path, log):
    cluster = started(tmp_path)
    cluster.put(b"/app/old", b"wrong")
    for size in range(1, 7):
        keys = [b"/app/jobs/%d-%02d" % (size, number) for number in range(8 + size)]
        for key in keys:
            cluster.put(key, b"")
        for key in keys:
            delete(cluster, key)
    cluster.ship()
    errors = log("/app/")[1]
    assert "1 v3 key overwritten at /app/old" in errors
    assert "left out: 2." in errors


def test_v2_values_take_no_room_in_the_temporary_directory(tmp_path, log, monkeypatch):
    cluster = started(tmp_path)
    sizes = []
    save = Spool.save
    for value in (b"a", b"b"):
        apply_v2(cluster, CommandKind.SET, b"/app/key", value=value * 100_000)
    cluster.ship()
    monkeypatch.setattr(Spool, "save", lambda to, data: sizes.append(len(data)) or save(to, data))
    assert "1 v2 key overwritten at /app/key" in log("/app/")[1]
    assert 0 < sum(sizes) < 10_000


def test_a_run_of_v2_deletions_is_one_row(tmp_path, log):
    cluster = started(tmp_path)
    paths = [b"/app/%02d" % number for number in range(12)]
    for path in paths:
        apply_v2(cluster, CommandKind.SET, path, value=b"v")
    for path in paths[1:]:
        apply_v2(cluster, CommandKind.DELETE, path)
    cluster.ship()
    lines, errors = log("/app")
    assert rows_of(lines)[12:] == [
        "v2 - --log-index 13 delete 11 keys, from /app/01 to /app/11 (--deleted 14..24)"
    ]
    assert suggested(errors) == ({path.decode(): b"v" for path in paths[1:]}, [])


def test_the_deletion_of_a_namespace_begins_where_it_is_marked(tmp_path, log):
    cluster = started(tmp_path)
    namespace = b"/registry/namespaces/shop"
    pod = b"/registry/pods/shop/a"
    binding = b"/registry/rolebindings/shop/b"
    for key in (namespace, pod, binding):
        cluster.put(key, ACTIVE)
    delete(cluster, binding)
    for key in (namespace, *[pod] * 70, namespace):  # the pod takes 70 s to stop
        cluster.put(key, TERMINATING)
    delete(cluster, pod)
    cluster.ship()
    errors = log("/registry/")[1]
    assert "had not finished" in errors
    assert suggested(errors) == ({namespace: ACTIVE, pod: ACTIVE}, ["--overwrite"])
    delete(cluster, namespace)
    cluster.ship()
    errors = log("/registry/")[1]
    assert "kube-controller-manager" in errors
    assert suggested(errors) == ({namespace: ACTIVE, pod: ACTIVE}, [])
    with open_v3(Source(str(tmp_path), revision=79), namespace, b"") as found:
        assert found.marks[namespace] == 7
    # `etcdctl top` prints the range of the deletions alone.
    with open_v3(Source(str(tmp_path), deleted=(79, 80)), b"/", b"0") as found:
        assert [one.value for one in found.keys()] == [ACTIVE, ACTIVE]  # noqa: SIM118


def test_a_revoked_lease_is_undone_and_each_segment_is_fetched_once(tmp_path, log, monkeypatch):
    cluster = started(tmp_path)
    fetched = []
    get = DirectoryTarget.get
    cluster.apply_v3(v3.LEASE_GRANT, rpc.LeaseGrantRequest(ID=10, TTL=5))
    cluster.apply_v3(v3.PUT, rpc.PutRequest(key=b"/app/a", value=b"v", lease=10))
    cluster.ship()
    cluster.apply_v3(v3.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=10))
    cluster.ship()
    monkeypatch.setattr(DirectoryTarget, "get", lambda *args: fetched.append(args[1]) or get(*args))
    errors = log("/app/")[1]
    assert len([name for name in fetched if "/log/" in name]) == 2
    assert suggested(errors) == ({b"/app/a": b"v"}, ["--without-lease"])
    assert len([name for name in fetched if "/log/" in name]) == 4
    for deleted, error in {(3, 3): "nothing was deleted", (4, 9): "does not reach"}.items():
        with (
            pytest.raises(ConfigError, match=error),
            open_v3(Source(str(tmp_path), deleted=deleted), b"/", b"0"),
        ):
            pass
