"""Requests in etcd's log whose results are rare or depend on the release.

`test_real_etcd.py` compares the ordinary requests with etcd itself.
"""

import base64
import random

import bcrypt
import pytest

from etcdpy.cli.importing import requests
from etcdpy.pb import rpc_pb2 as rpc
from tests.cli.importing.etcd_files import message, put, request, save_database, save_directory
from tests.cli.importing.running import imported, rejected
from tests.cli.verify.checking import verify

#: Creates root, and alice who may write `a`. The auth revision is then 7.
AUTH = [
    request(1100, {1: b"root", 4: base64.b64encode(b"hash")}),
    request(1104, {1: b"root", 2: b"root"}),
    request(1100, {1: b"alice", 3: {1: 1}}),
    request(1200, {1: b"writer"}),
    request(1203, {1: b"writer", 2: {1: 1, 2: b"a"}}),
    request(1104, {1: b"alice", 2: b"writer"}),
    request(1000, b""),
]
NO_SPACE = request(10, {1: 1, 2: 5, 3: 1})
PUT_B = rpc.RequestOp(request_put=rpc.PutRequest(key=b"b"))
NESTED_PUT = rpc.TxnRequest(success=[rpc.RequestOp(request_txn=rpc.TxnRequest(success=[PUT_B]))])
OLD_REVOKE = [
    request(8, {1: 60, 2: 7}),
    request(4, {1: b"a", 3: 7}),
    *AUTH,
    request(9, {1: 7}, b"root", 6),
]


def replayed(tmp_path, entries, release="3.5.0"):
    return imported(save_directory(tmp_path / "old", entries, release), tmp_path / "new")


@pytest.mark.parametrize(
    ("entry", "is_applied"),
    [
        (put(b"a", b"v", b"alice", 7), True),
        (put(b"b", b"v", b"alice", 7), False),
        (put(b"a", b"v", b"alice", 6), False),
        (put(b"a", b"v", b"root", 0), False),
        (put(b"a", b"v", b"nobody", 7), False),
        (put(b"a"), False),
    ],
)
def test_a_write_is_checked_with_the_user_and_auth_revision_in_its_header(
    tmp_path, entry, is_applied
):
    with replayed(tmp_path, [*AUTH, entry]) as (store, _):
        assert (store.users.revision, store.revision) == (7, 1 + is_applied)


@pytest.mark.parametrize(
    ("release", "entries"),
    [
        ("3.5.0", [*AUTH, request(6, NESTED_PUT, b"alice", 7)]),
        ("3.7.0", [NO_SPACE, request(6, NESTED_PUT)]),
        ("3.5.0", [*AUTH, NO_SPACE, request(5, {1: b"b"}, b"alice", 7)]),
        ("3.4.0", [*AUTH, request(1203, {1: b"writer", 2: {3: b"z"}}, b"root", 7)]),
        ("3.5.0", OLD_REVOKE),
    ],
)
def test_a_result_that_depends_on_the_patch_release_is_not_guessed(tmp_path, release, entries):
    error = rejected(save_directory(tmp_path / "old", entries, release), tmp_path / "new")
    assert f"entry {len(entries)}: some patch releases of etcd accept this request" in error


def test_verify_does_not_report_such_a_result_as_damage(tmp_path):
    code, _, errors = verify(save_directory(tmp_path / "old", OLD_REVOKE, "3.5.0"))
    assert code == 2
    assert errors.startswith("Error: ")
    assert f"entry {len(OLD_REVOKE)}: some patch releases of etcd" in errors


def test_etcd_3_7_always_checks_nested_transactions(tmp_path):
    with replayed(tmp_path, [*AUTH, request(6, NESTED_PUT, b"alice", 7)], "3.7.0") as (store, _):
        assert store.revision == 1


def test_etcd_3_6_lets_root_revoke_a_lease_with_an_old_auth_revision(tmp_path):
    with replayed(tmp_path, OLD_REVOKE, "3.6.0") as (store, _):
        assert (store.revision, len(store.leases)) == (3, 0)


@pytest.mark.parametrize(
    ("release", "sender", "revision"),
    [("3.6.0", 0xABCD, 1), ("3.6.0", 0x1234, 2), ("3.7.0", 0x1234, 1)],
)
def test_a_failing_read_fails_its_transaction_as_on_that_member(
    tmp_path, release, sender, revision
):
    read = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"a", revision=9))
    entry = request(6, rpc.TxnRequest(success=[read, PUT_B]), id_=sender << 48)
    with replayed(tmp_path, [entry], release) as (store, _):
        assert store.revision == revision


def test_revoking_a_permission_removes_the_duplicates_that_etcd_stores(tmp_path):
    source = save_directory(tmp_path / "old", [request(1204, {1: b"r", 2: b"a", 3: b"b"})])
    role = b"".join(message({2: {2: b"a", 3: end}}) for end in (b"", b"b", b"b"))
    auth = {b"authRevision": (5).to_bytes(8)}
    save_database(source / "member/snap/db", auth=auth, authRoles={b"r": role})
    with imported(source, tmp_path / "new") as (store, _):
        assert [one.range_end for one in store.users.roles[b"r"]] == [b""]
        assert store.users.revision == 6


def test_grants_and_checkpoints_give_leases_the_ttls_of_etcd(tmp_path):
    checkpoints = b"".join(message({1: {1: id_, 2: 40}}) for id_ in (99, 7))
    grants = [{1: 60, 2: 7}, {1: 5, 2: 7}, {1: -3, 2: -8}, {1: 10**10, 2: 9}, {1: 5}]
    entries = [*(request(8, grant) for grant in grants), request(11, checkpoints)]
    with replayed(tmp_path, entries) as (store, _):
        found = {lease.id: (lease.ttl_s, lease.remaining_s) for lease in store.leases}
    assert found == {7: (60, 40), -8: (2, 0)}


def test_every_member_computes_the_same_hash_of_a_plain_password():
    def hash_of(id_):
        entry = request(1103, {1: b"root", 2: b"secret"}, id_=id_)
        return requests.translate(requests.decode_request(entry))[0].request.secret

    assert hash_of(1) == hash_of(1) != hash_of(2)
    assert bcrypt.checkpw(b"secret", hash_of(1))


@pytest.mark.parametrize(
    ("entry", "text"),
    [
        (request(12, b""), "unknown request (field 12 of InternalRaftRequest)"),
        (message({100: {1: 1}}), "expected one request"),
        (request(4, {1: 5}), "proto: wrong wireType"),
        (request(6, {2: b""}), "invalid request"),
        (b"\x22\x7f", "unexpected EOF"),
        (message({1: 1, 2: b"PUT", 3: b"/1/a", 5: 0}), "a v2 write"),
    ],
)
def test_an_entry_that_cannot_be_interpreted_is_named(tmp_path, entry, text):
    source = save_directory(tmp_path / "old", [put(b"a"), entry], "3.6.0")
    error = rejected(source, tmp_path / "new")
    assert "0000.wal: offset " in error
    assert f"entry 2: {text}" in error


def test_mutated_requests_raise_only_value_errors():
    rng = random.Random(1)
    failures = 0
    samples = [*AUTH[1:], *OLD_REVOKE[:2], NO_SPACE, request(6, NESTED_PUT), request(11, {1: {}})]
    for _ in range(3000):
        data = bytearray(rng.choice(samples))
        data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            decoded = requests.decode_request(bytes(data))
            if decoded.kind not in (1100, 1103):  # bcrypt is slow
                requests.translate(decoded)
        except ValueError:
            failures += 1
    assert 0 < failures < 3000
