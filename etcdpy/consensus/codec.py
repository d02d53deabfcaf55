"""Encoding and decoding of log entries and peer messages.

All input is untrusted. Every decoder checks types, ranges and sizes, so that the core, which relies
on assertions, only receives values that a correct peer could have sent.
"""

from collections.abc import Sequence
from typing import Any, Final

import msgpack

from etcdpy.base.errors import PeerError
from etcdpy.consensus import terms
from etcdpy.consensus.messages import (
    APPEND,
    PROPOSE,
    REMOVED,
    SNAPSHOT,
    ConfChange,
    ConfChangeKind,
    ConfState,
    Entry,
    EntryKind,
    Message,
    MessageKind,
    SnapshotMeta,
)

# IDs and indexes are unsigned 64-bit numbers, which is also msgpack's widest integer.
NUMBER_MAX = 2**64 - 1
# Limit for received terms and indexes. They are incremented later and must still fit in 64 bits, so
# the limit is well below that, yet higher than any real cluster reaches.
POSITION_MAX: Final = 2**62
# An entry holds one request, and the API's largest request body is a fraction of this.
ENTRY_BYTES_MAX = 64 << 20
# Limits the decoder's memory use and is not meant for tuning. It is far above the size of one
# append (RaftConfig.append_bytes_max plus one entry).
MESSAGES_BYTES_MAX = 128 << 20
# A batch is the output of one event loop iteration, so a correct peer never sends more.
MESSAGES_COUNT_MAX = 65_536
# Real clusters have up to nine members; this only limits the decoder's input.
MEMBERS_COUNT_MAX = 1_024

# Initial size of the packer's buffer, which grows as needed. Most batches are far smaller than
# msgpack's default.
_BUFFER_BYTES: Final = 512
_MESSAGE_FIELDS: Final = len(Message._fields)
_ENTRY_KINDS: Final = frozenset(map(int, EntryKind))
_CONF_CHANGE: Final = int(EntryKind.CONF_CHANGE)
_CONF_CHANGE_KINDS = frozenset(map(int, ConfChangeKind))
_MESSAGE_KINDS: Final = {int(kind): kind for kind in MessageKind}


def encode_conf_change(change: ConfChange) -> bytes:
    """Return the data of a CONF_CHANGE entry."""
    assert change.kind in _CONF_CHANGE_KINDS
    assert 0 < change.member_id <= NUMBER_MAX
    # The last two fields are optional in the log's format.
    fields = change if change.replaces or change.term else change[:3]
    packed: bytes = msgpack.packb((int(change.kind), *fields[1:]), use_bin_type=True)
    return packed


def decode_conf_change(data: bytes) -> ConfChange:
    """Decode the data of a CONF_CHANGE entry.

    Raises: PeerError if the data is malformed, which must never be true of the local log.
    """
    fields = _unpack(data, ENTRY_BYTES_MAX)
    _require(
        isinstance(fields, tuple) and len(fields) in (3, 5),
        "conf change must have three or five fields",
    )
    kind, member_id, context = fields[:3]
    replaces, term = fields[3:] or (0, 0)
    _require(type(kind) is int and kind in _CONF_CHANGE_KINDS, "unknown conf change kind")
    _require(_is_number(member_id) and member_id > 0, "invalid member ID in a conf change")
    _require(type(context) is bytes, "conf change context is not bytes")
    _require(_is_number(replaces) and _is_number(term), "invalid number in a conf change")
    is_replacement = kind == ConfChangeKind.ADD_LEARNER and replaces != member_id
    _require(not replaces or is_replacement, "only a new learner can replace a member")
    return ConfChange(ConfChangeKind(kind), member_id, context, replaces, term)


def encode_messages(messages: Sequence[Message]) -> bytes:
    """Encode a batch of messages for a single write."""
    packed: bytes = msgpack.Packer(buf_size=_BUFFER_BYTES).pack(messages)
    assert len(packed) <= MESSAGES_BYTES_MAX
    return packed


def decode_messages(data: bytes) -> list[Message]:
    """Decode and validate a batch of messages.

    Raises: PeerError if the batch contains anything that a correct peer would not send.
    """
    batch = _unpack(data, MESSAGES_BYTES_MAX)
    if type(batch) is not tuple:
        raise _malformed("the batch is not a list")
    if len(batch) > MESSAGES_COUNT_MAX:
        raise _malformed("too many messages in one batch")
    return list(map(_message, batch))


def _unpack(data: bytes, bytes_max: int) -> Any:
    if len(data) > bytes_max:
        raise _malformed(f"{len(data)} bytes exceed the limit of {bytes_max}")
    try:
        return msgpack.unpackb(data, raw=False, use_list=False, max_map_len=0, max_ext_len=0)
    except (ValueError, msgpack.UnpackException) as error:  # invalid UTF-8 raises ValueError
        raise PeerError(f"invalid msgpack in a message: {error}") from error


def _require(is_valid: bool, problem: str) -> None:
    if not is_valid:
        raise _malformed(problem)


def _malformed(problem: str) -> PeerError:
    return PeerError(f"malformed message: {problem}")


def _is_number(value: object) -> bool:
    # isinstance treats `bool` as `int`, which would let True through as a member ID.
    return type(value) is int and 0 <= value <= NUMBER_MAX


def _message(fields: Any) -> Message:  # noqa: PLR0912
    """Validate and build a message. The checks are inline, because `_require` triples the cost."""
    if type(fields) is not tuple or len(fields) != _MESSAGE_FIELDS:
        raise _malformed("wrong number of fields")
    code, to, sender, term, index, log_term, commit, rows, is_rejected, hint, context, meta = fields
    # No upper limit is needed, because msgpack cannot encode larger integers.
    for number in (code, to, sender, term, index, log_term, commit, hint, context):
        if type(number) is not int or number < 0:
            raise _malformed("a numeric field is not an unsigned integer")
    kind = _MESSAGE_KINDS.get(code)
    if kind is None:
        raise _malformed("unknown message kind")
    if not to or not sender:
        raise _malformed("the sender or recipient ID is missing")
    if type(is_rejected) is not bool:
        raise _malformed("is_rejected is not a boolean")
    if type(rows) is not tuple:
        raise _malformed("entries are not a list")
    if rows:
        rows = _entries(rows)
    if meta is not None:
        meta = _snapshot_meta(meta)
    if not term and kind is not REMOVED:
        raise _malformed("the term is missing")
    if term > POSITION_MAX or log_term > POSITION_MAX or commit > POSITION_MAX:
        raise _malformed("term or commit index is too large")
    if index > POSITION_MAX and kind is not MessageKind.TRANSFER:  # there, it is a member ID
        raise _malformed("index is too large")
    message = Message(
        kind, to, sender, term, index, log_term, commit, rows, is_rejected, hint, context, meta
    )
    if meta is not None or kind is SNAPSHOT:
        _check_snapshot(message)
    elif kind is APPEND:
        _check_append(index, log_term, rows, term)
    elif kind is PROPOSE:
        _check_proposal(rows)
    elif rows:
        raise _malformed("this message kind must not have entries")
    return message


def _entries(rows: Any) -> tuple[Entry, ...]:
    entries = []
    for row in rows:
        if type(row) is not tuple or len(row) != 4:
            raise _malformed("an entry must have four fields")
        term, index, kind, data = row
        are_ints = type(term) is type(index) is type(kind) is int
        if not are_ints or term < 0 or index < 0:
            raise _malformed("an entry's term, index or kind is not an unsigned integer")
        if kind not in _ENTRY_KINDS:
            raise _malformed("unknown entry kind")
        if type(data) is not bytes or len(data) > ENTRY_BYTES_MAX:
            raise _malformed("entry data is not bytes or is too large")
        if kind == _CONF_CHANGE:
            decode_conf_change(data)
        entries.append(Entry(term, index, kind, data))
    return tuple(entries)


def _snapshot_meta(fields: Any) -> SnapshotMeta:
    _require(isinstance(fields, tuple) and len(fields) == 3, "snapshot must have three fields")
    index, term, conf = fields
    _require(_is_number(index) and _is_number(term), "invalid snapshot index or term")
    _require(index > 0 and term > 0, "snapshot index or term is 0")
    _require(max(index, term) <= POSITION_MAX, "snapshot index or term is too large")
    _require(isinstance(conf, tuple) and len(conf) == 2, "snapshot has no valid configuration")
    voters = _ids(conf[0])
    learners = _ids(conf[1])
    _require(len(voters) > 0, "snapshot has no voters")
    _require(not set(voters) & set(learners), "snapshot lists a voter as a learner")
    return SnapshotMeta(index, term, ConfState(voters, learners))


def _ids(ids: Any) -> tuple[int, ...]:
    _require(isinstance(ids, tuple) and len(ids) <= MEMBERS_COUNT_MAX, "invalid list of member IDs")
    previous = 0
    for member_id in ids:
        _require(
            _is_number(member_id) and member_id > previous,
            "member IDs are invalid or not ascending",
        )
        previous = member_id
    return tuple(ids)


def _check_proposal(entries: Sequence[Entry]) -> None:
    if not entries:
        raise _malformed("the proposal has no entries")
    for entry in entries:
        if entry.term or entry.index:
            raise _malformed("a proposed entry already has a term or index")


def _check_snapshot(message: Message) -> None:
    if message.snapshot is None or message.kind is not SNAPSHOT:
        raise _malformed("missing or unexpected snapshot")
    _require(message.snapshot.term <= message.term, "snapshot term exceeds the message term")
    entries = message.entries
    _require(
        all(len(entry.data) == terms.FINGERPRINT_BYTES for entry in entries)
        and terms.is_valid(terms.from_entries(entries))
        and (not entries or entries[-1].term <= message.term),
        "invalid term history",
    )


def _check_append(index: int, term: int, entries: Sequence[Entry], term_max: int) -> None:
    """Check that the entries after `index` have consecutive indexes and non-decreasing terms."""
    if term > term_max:
        raise _malformed("log term exceeds the message term")
    for entry in entries:
        index += 1
        if entry.index != index:
            raise _malformed("entry indexes are not consecutive")
        previous_term = term
        term = entry.term
        if term < previous_term or term == 0:
            raise _malformed("an entry's term is 0 or lower than the previous one")
    if term > term_max:
        raise _malformed("an entry's term exceeds the message term")
