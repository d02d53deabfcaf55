"""Maps a member's state to the buckets of etcd's database file.

`etcdctl snapshot save` receives this file, so users can migrate to etcd with the standard tools.
Source: spec/v3/snapshot-file.md sections 2 and 3.
"""

import json
import struct
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from etcdpy.base.bolt.writer import Buckets, Item, ItemBatches, SizeBatches
from etcdpy.mvcc.auth.users import Users
from etcdpy.mvcc.etcd_layout import stored_entries, stored_sizes
from etcdpy.mvcc.store import FIRST_REVISION, Store
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE, WorkBudget
from etcdpy.pb import tags
from etcdpy.pb.generated import auth_pb2
from etcdpy.pb.wire import number_field
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.maintenance.v2_bucket import KEYS_OMITTED, V2Bucket, V2Info
from etcdpy.tree.frozen_rows import FrozenRows, has_v2_data
from etcdpy.tree.stored_membership import Member
from etcdpy.tree.tree import Tree

_NUMBER: Final = struct.Struct(">Q")
_REVISION: Final = struct.Struct(">qcq")


def buckets_of(backend: Backend) -> Buckets:
    """Return the buckets for the member's current state.

    The caller must keep all changes pinned while it reads them.
    """
    store = backend.kv_machine.store
    revision = store.revision
    compacted = store.compacted
    bumped = _bumped_revision(backend)
    buckets: dict[bytes, Callable[[], ItemBatches]] = {
        b"key": lambda: stored_entries(store, revision, compacted, WorkBudget(), bumped),
        b"lease": lease_bucket(store),
    }
    for name, items in _small_buckets(backend).items():
        buckets[name] = _once(sorted(items))
    return buckets


def sizes_of(backend: Backend) -> dict[bytes, SizeBatches]:
    """Return the sizes of the key bucket's entries. Call this together with `buckets_of`."""
    store = backend.kv_machine.store
    bumped = _bumped_revision(backend)
    return {b"key": stored_sizes(store, store.revision, store.compacted, WorkBudget(), bumped)}


def open_v2_bucket(backend: Backend, tree: Tree, *, is_omitted: bool) -> V2Bucket | None:
    """Freeze the v2 store, if it has data. Call this together with `buckets_of`."""
    if not has_v2_data(tree):
        return None
    revision = backend.kv_machine.store.revision
    are_keys_omitted = is_omitted and tree.usage.keys
    omitted = KEYS_OMITTED if are_keys_omitted else is_omitted
    info = V2Info(time.time_ns(), backend.raft.applied, revision, omitted)
    return V2Bucket(info, None if is_omitted else FrozenRows(tree))


def _bumped_revision(backend: Backend) -> int:
    store = backend.kv_machine.store
    if FIRST_REVISION < store.revision < store.first:
        # The current revision has no changes, so a restore bumped it. Earlier releases did not
        # record their bumps, but the file needs the bump's entry: etcd's tools read the revision
        # from the last entry.
        return store.revision
    return backend.bumped_revision


def _once(items: Sequence[Item]) -> Callable[[], ItemBatches]:
    return lambda: [items]


def _small_buckets(backend: Backend) -> dict[bytes, Iterable[Item]]:
    """Return the buckets that are small enough to build in one step."""
    raft = backend.raft
    compacted = backend.kv_machine.store.compacted
    voters = [member.id for member in backend.members() if not member.is_learner]
    learners = [member.id for member in backend.members() if member.is_learner]
    conf = {"voters": voters, "learners": learners, "auto_leave": False}
    meta = [
        (b"consistent_index", _NUMBER.pack(raft.applied)),
        (b"term", _NUMBER.pack(raft.term)),
        (b"confState", _json(conf)),
    ]
    if compacted >= 0:
        revision = _REVISION.pack(compacted, b"_", 0)
        meta += [(b"finishedCompactRev", revision), (b"scheduledCompactRev", revision)]
    return {
        b"meta": meta,
        b"members": [
            (b"%x" % member.id, _json(_member_json(member))) for member in backend.members()
        ],
        b"members_removed": [],
        b"cluster": [(b"clusterVersion", backend.cluster_version.encode())],
        b"alarm": [(_alarm(*alarm), b"") for alarm in backend.kv_machine.store.alarms.find()],
        **auth_buckets(backend.kv_machine.store.users),
    }


def _alarm(kind: int, member: int) -> bytes:
    member_field = number_field(tags.ALARM_MEMBER_MEMBER_ID, member)
    return member_field + number_field(tags.ALARM_MEMBER_ALARM, kind)


def auth_buckets(users: Users) -> dict[bytes, list[Item]]:
    """Return the entries of the three buckets for authentication, unsorted."""
    roles = []
    user_items = []
    for name, permissions in users.roles.items():
        granted = [
            auth_pb2.Permission(
                permType=permission.grant,  # type: ignore[arg-type]  # the number of an enum
                key=permission.key,
                range_end=permission.range_end,
            )
            for permission in permissions
        ]
        role = auth_pb2.Role(name=name, keyPermission=granted)
        roles.append((name, role.SerializeToString()))
    for name, user in users.by_name.items():
        options = auth_pb2.UserAddOptions(no_password=user.has_no_password)
        role_names = [role.decode("utf-8", "replace") for role in user.roles]
        message = auth_pb2.User(name=name, password=user.hashed, roles=role_names, options=options)
        user_items.append((name, message.SerializeToString()))
    return {
        b"auth": [
            (b"authEnabled", bytes([users.is_enabled])),
            (b"authRevision", _NUMBER.pack(users.revision)),
        ],
        b"authUsers": user_items,
        b"authRoles": roles,
    }


def lease_bucket(store: Store) -> Callable[[], ItemBatches]:
    """Return the bucket of the store's current leases."""
    leases = sorted((lease.id % 2**64, lease.ttl_s, lease.remaining_s) for lease in store.leases)
    return lambda: _lease_parts(leases)


def _lease_parts(leases: Sequence[tuple[int, int, int]]) -> ItemBatches:
    """Yield the leases in batches. They are sorted by unsigned ID, so negative IDs come last."""
    for begin in range(0, len(leases), KEYS_PER_SLICE):
        yield [_lease_item(*lease) for lease in leases[begin : begin + KEYS_PER_SLICE]]


def _lease_item(id_: int, ttl_s: int, remaining_s: int) -> Item:
    fields = (tags.LEASE_ID, id_), (tags.LEASE_TTL, ttl_s), (tags.LEASE_REMAINING_TTL, remaining_s)
    return _NUMBER.pack(id_), b"".join(number_field(tag, number) for tag, number in fields)


def _member_json(member: Member) -> dict[str, object]:
    fields: dict[str, object] = {"id": member.id, "peerURLs": member.peer_urls}
    if member.is_learner:
        fields["isLearner"] = True
    if member.name:
        fields["name"] = member.name
    return fields


def _json(fields: dict[str, object]) -> bytes:
    return json.dumps(fields, separators=(",", ":"), ensure_ascii=False).encode()
