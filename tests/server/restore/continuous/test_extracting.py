"""Reading one range of keys gives what the cluster had, without holding the other keys."""

from random import Random

import pytest

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.levels import LATEST, V3_ENGINE
from etcdpy.mvcc import command
from etcdpy.mvcc.encoded_kv import decode_kv
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.interval import KeyInterval
from etcdpy.server.backup.envelope import read_key_file
from etcdpy.server.restore.continuous import extracting
from etcdpy.server.restore.continuous.extracting import Source, V2Node, open_v2, open_v3
from etcdpy.server.restore.continuous.sparse import Scope
from etcdpy.server.restore.continuous.times import format_time_ms
from etcdpy.tree import command as v2
from etcdpy.tree import machine as tree_machine
from tests.harness.v2_commands import apply_v2
from tests.server.restore.continuous import backups

KEYS = [b"%c/%d" % (letter, number) for letter in b"abcd" for number in range(6)]


def write_randomly(cluster, random, count):
    """Apply commands whose effect on the revision or on `b/` depends on other keys."""

    def put():
        lease = random.choice([0, 0, 0, 0, 1, 2])
        value = random.randbytes(random.choice([1, 600]))
        return rpc.PutRequest(key=random.choice(KEYS), value=value, lease=lease)

    def span():
        low, high = sorted(random.sample(KEYS, 2))
        return {"key": low, "range_end": random.choice([b"", high, low[:1] + b"0"])}

    def txn():
        compare = rpc.Compare(**span(), result=rpc.Compare.GREATER, version=random.randrange(2))
        return rpc.TxnRequest(
            compare=[compare],
            success=[{"request_put": put()}],
            failure=[{"request_delete_range": span()}],
        )

    draws = [(command.PUT, put)] * 10 + [
        (command.TXN, txn),
        (command.PUT, lambda: rpc.PutRequest(key=random.choice(KEYS), ignore_value=True)),
        *[(command.DELETE_RANGE, lambda: rpc.DeleteRangeRequest(**span()))] * 3,
        (command.LEASE_GRANT, lambda: rpc.LeaseGrantRequest(ID=random.randint(1, 2), TTL=9)),
        (command.LEASE_REVOKE, lambda: rpc.LeaseRevokeRequest(ID=random.randint(1, 2))),
        (command.COMPACT, lambda: rpc.CompactionRequest(revision=cluster.store.revision - 3)),
    ]
    for _ in range(count):
        kind, draw = random.choice(draws)
        cluster.apply_v3(kind, draw())


def expected_at(cluster, index, prefix):
    pairs = map(decode_kv, cluster.contents[index]["keys"])
    return [(p.key, p.value, p.lease, p.mod_revision) for p in pairs if p.key.startswith(prefix)]


@pytest.mark.parametrize(
    ("seed", "level"),
    [(0, V3_ENGINE - 1), (1, LATEST), (2, LATEST)]
    + [pytest.param(seed, LATEST, marks=pytest.mark.soak) for seed in range(3, 100)],
)
def test_a_range_is_exact_at_each_kind_of_point(tmp_path, seed, level):
    cluster = backups.Source(tmp_path, level=level)
    random = Random(seed)
    write_randomly(cluster, random, 80)
    cluster.checkpoint()
    for _ in range(4):
        write_randomly(cluster, random, 15)
        cluster.ship()
    url = str(tmp_path)
    revisions = cluster.revisions
    for index, source in [
        (80, Source(url, log_index=80)),
        (97, Source(url, time=format_time_ms(cluster.time_ms(97)))),
        (revisions.index(revisions[120]), Source(url, revision=revisions[120])),
        (140, Source(url)),
    ]:
        with open_v3(source, b"b/", b"b0") as found:
            assert (found.index, found.revision) == (index, revisions[index])
            assert list(found.keys()) == list(found.keys()) == expected_at(cluster, index, b"b/")


def test_keys_that_no_command_depends_on_are_not_held(tmp_path):
    cluster = backups.Source(tmp_path)
    for number in range(100):
        cluster.put(b"%c/%d" % (b"ac"[number % 2], number), b"")
        if number == 50:
            cluster.checkpoint()
    cluster.put(b"b/1", b"wanted")
    for _ in range(2):  # only the first creates a revision
        cluster.apply_v3(command.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a/", range_end=b"a0"))
    cluster.ship()
    scope = Scope(KeyInterval(b"b/", b"b0"), has_v2=False)
    with extracting._open_state(Source(str(tmp_path)), scope) as (state, _):
        assert state.store.revision == cluster.store.revision
        assert (len(state.store.live), len(state.store.tombstones)) == (2, 1)


def test_v2_nodes_come_parents_first_with_hidden_ones_and_expiry(tmp_path):
    cluster = backups.Source(tmp_path)
    later_ns = 2 * 10**18
    apply_v2(cluster, v2.CommandKind.SET, b"/app/z/_hidden", value=b"1")
    cluster.checkpoint()
    apply_v2(cluster, v2.CommandKind.SET, b"/app/empty", is_dir=True, expiration_ns=later_ns)
    apply_v2(cluster, v2.CommandKind.SET, b"/apple", value=b"2")
    cluster.ship()
    nodes = [
        V2Node("/app", None, 0, modified_index=1),
        V2Node("/app/empty", None, later_ns, modified_index=2),
        V2Node("/app/z", None, 0, modified_index=1),
        V2Node("/app/z/_hidden", b"1", 0, modified_index=1),
        V2Node("/apple", b"2", 0, modified_index=3),
    ]
    for path, expected in {"app/": nodes[:4], "/": nodes, "/apple": nodes[4:], "/no": []}.items():
        with open_v2(Source(str(tmp_path)), path) as found:
            assert list(found.keys()) == expected


def test_encryption_timelines_and_damage_are_handled_as_in_a_restore(tmp_path, capsys):
    url = tmp_path / "backup"
    key_file = tmp_path / "key"
    key_file.write_text("ab" * 32)
    key_file.chmod(0o600)
    key = read_key_file(str(key_file))
    cluster = backups.usual_source(url, key=key)
    backups.add_timeline(url, backups.START_MS, 40, key)

    def read(**fields):
        with open_v3(Source(str(url), **fields), b"\0", b"\0") as found:
            return list(found.keys())

    chosen = {"timeline": backups.FIRST, "key_file": str(key_file)}
    with pytest.raises(ConfigError, match="choose one with --timeline"):
        read(log_index=35, key_file=str(key_file))
    with pytest.raises((ConfigError, FatalError), match="--backup-key-file"):
        read(log_index=35, timeline=backups.FIRST)
    backups.damage(backups.paths_in(url, "checkpoints")[-1])
    assert read(log_index=35, **chosen) == expected_at(cluster, 35, b"")
    backups.damage(backups.paths_in(url, "log")[-1])
    with pytest.raises(FatalError, match=f"use: --timeline {backups.FIRST} --log-index 40"):
        read(**chosen)
    assert capsys.readouterr().out == ""


def test_a_v2_deletion_gives_its_nodes_and_the_expiring_directories_above(tmp_path):
    cluster = backups.Source(tmp_path)
    apply_v2(cluster, v2.CommandKind.SET, b"/ttl", is_dir=True, expiration_ns=2 * 10**18)
    apply_v2(cluster, v2.CommandKind.SET, b"/other", is_dir=True, expiration_ns=2 * 10**18)
    for path in (b"/ttl/plain/gone/deep/key", b"/ttl/plain/kept"):
        apply_v2(cluster, v2.CommandKind.SET, path, value=b"1")
    cluster.checkpoint()
    apply_v2(cluster, v2.CommandKind.DELETE, b"/ttl/plain/gone", is_dir=True, is_recursive=True)
    cluster.ship()
    with open_v2(Source(str(tmp_path)), "/") as newest:
        deleted = newest.index, newest.index
    with open_v2(Source(str(tmp_path), deleted=deleted), "/") as found:
        below = [f"/ttl/plain/gone{rest}" for rest in ("", "/deep", "/deep/key")]
        assert [node.path for node in found.keys()] == ["/ttl", *below]  # noqa: SIM118 - no dict


@pytest.mark.parametrize("kind", ["flipped", "removed"])
def test_an_undo_warns_of_damage_after_the_deletion(tmp_path, capsys, kind):
    cluster = backups.Source(tmp_path)
    cluster.put(b"a/1", b"old")
    cluster.checkpoint()
    cluster.apply_v3(command.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a/1"))
    deleted = (cluster.store.revision,) * 2
    segments = [cluster.ship()]
    for _ in range(2):
        cluster.put(b"b", b"")
        segments.append(cluster.ship())
    backups.damage(segments[1], kind)
    with open_v3(Source(str(tmp_path), deleted=deleted), b"a/", b"a0") as found:
        assert [one.value for one in found.keys()] == [b"old"]  # noqa: SIM118 - no dict
    assert capsys.readouterr().err.count("keys deleted since may return") == 1


def test_a_v3_deletion_gives_only_the_keys_that_its_range_has_removed(tmp_path):
    cluster = backups.Source(tmp_path)
    terminating = b'{"metadata":{"deletionTimestamp":"now"}}'
    for key in (b"a/1", b"a/2", b"a/3", b"a/4"):
        cluster.put(key, key)
    cluster.checkpoint()
    first = cluster.store.revision + 1
    for key, end in ((b"a/1", b""), (b"a/2", b"a/3"), (b"a/3", b"")):
        cluster.apply_v3(command.DELETE_RANGE, rpc.DeleteRangeRequest(key=key, range_end=end))
    cluster.put(b"a/4", terminating)
    cluster.put(b"a/5", b"new")
    cluster.ship()

    def read(*deleted):
        with open_v3(Source(str(tmp_path), deleted=deleted), b"a/", b"a0") as found:
            keys = found.keys()
            return [one.value for one in keys]

    assert read(first, first + 2) == [b"a/1", b"a/2", b"a/3"]
    assert read(first + 1, first + 1) == [b"a/2"]
    with pytest.raises(ConfigError, match="nothing was deleted"):
        read(first + 4, first + 4)
    with pytest.raises(ConfigError, match="does not reach"):
        read(first, first + 9)
    with open_v3(Source(str(tmp_path)), b"a/", b"a0") as found:
        assert found.marks == {b"a/4": first + 3}


@pytest.mark.slow
def test_a_v2_version_is_found_across_checkpoints_and_gaps(tmp_path):
    cluster = backups.Source(tmp_path)
    segments = []
    for number in range(1, 9):
        cluster.put(b"v3", b"advances only the log index")
        change = v2.Command(v2.CommandKind.SET, 0, b"/1/key", b"%d" % number)
        cluster.apply(tree_machine.NUMBER, v2.encode(change))
        if number > 1:
            segments.append(cluster.ship())
        if number in (1, 3, 6):
            cluster.checkpoint()
    segments[3].unlink()  # it has version 5
    found = []
    for number in range(1, 10):
        with open_v2(Source(str(tmp_path), modified_index=number), "/key") as backup:
            found += [node.modified_index for node in backup.keys()]  # noqa: SIM118
    assert found == [1, 2, 3, 4, 6, 6, 7, 8, 8]
