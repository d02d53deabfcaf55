"""Computes HashKV for the state machine and the model. It is slow, so use it on few entries."""

import struct

from etcdpy.mvcc.etcd_layout import hashed_entries
from etcdpy.mvcc.work_budget import WorkBudget
from etcdpy.pb import rpc_pb2
from tests.mvcc.model import Model, fill
from tests.mvcc.session import Session

#: The CRC-32C lookup table.
_TABLE = list(range(256))
for _ in range(8):
    _TABLE = [value >> 1 ^ (0x82F63B78 if value & 1 else 0) for value in _TABLE]


def update_crc(crc: int, data: bytes) -> int:
    for byte in data:
        crc = crc >> 8 ^ _TABLE[(crc ^ byte) & 0xFF]
    return crc


def entries_of(session: Session, revision: int) -> bytes:
    """Return the entries that HashKV covers."""
    parts = hashed_entries(session.keys.store, revision, WorkBudget(session.slice_keys))
    return b"".join(key + value for part in parts for key, value in part or ())


def model_entries(model: Model, revision: int) -> bytes:
    """Return the entries that HashKV covers according to the model.

    Source: spec/v3/cluster-maintenance.md, "Hash, HashKV".
    """
    kept = model.states[revision] or model.states.get(model.compacted, {})
    pieces = []
    for at in range(2, revision + 1):
        events = model.events[at]
        last = {kv.key: sub_revision for sub_revision, kv in enumerate(events)}
        for sub_revision, kv in enumerate(events):
            if at > model.compacted or (kept.get(kv.key) == kv and last[kv.key] == sub_revision):
                message = rpc_pb2.RangeResponse().kvs.add(key=kv.key)
                if kv.version:
                    fill(message, kv)
                pieces.append(struct.pack(">qcq", at, b"_", sub_revision))
                pieces.append((b"" if kv.version else b"t") + message.SerializeToString())
    return b"".join(pieces)


def hash_of(session: Session, revision: int) -> int:
    """Return the HashKV of the session's store."""
    return update_crc(0xFFFFFFFF, b"key" + entries_of(session, revision)) ^ 0xFFFFFFFF
