"""The members' logs as one table, with a column for each index that is worth showing."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, zip_longest
from typing import Any, Final, NamedTuple

from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.cli.play.views import View
from etcdpy.cluster.apply import level
from etcdpy.cluster.apply.entries import HEADER_BYTES
from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.mvcc import command as v3
from etcdpy.mvcc import machine as v3_machine
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.tree import machine as v2_machine

#: The most columns in the table, which fill a wide screen.
COLUMNS_MAX: Final = 32
#: The columns that are kept for the end of each log, and for each member's overwritten entries.
PINNED_MAX: Final = 4
#: How long overwritten entries keep their columns while the log grows.
PINNED_S: Final = 60.0
#: The bytes of a key that are shown.
KEY_BYTES_MAX: Final = 60

#: From feature level 6, a leader's first entry is this command, after an envelope.
_NO_OP: Final = bytes([level.NUMBER]) + level.encode_no_op()

_V3_COMMANDS: Final = {
    v3.PUT: "put",
    v3.DELETE_RANGE: "delete",
    v3.TXN: "transaction",
    v3.COMPACT: "compaction",
    v3.LEASE_GRANT: "lease grant",
    v3.LEASE_REVOKE: "lease revocation",
    v3.LEASE_CHECKPOINT: "lease checkpoint",
    v3.USERS: "login or change of users",
    v3.ALARM: "alarm",
}


class Overwritten(NamedTuple):
    """The entries that a member has most recently dropped from its log, and when it did."""

    entries: Sequence[Entry] = ()  # ascending
    at_s: float = 0.0


def find_overwritten(before: View, after: View) -> list[Entry]:
    """Return the entries of `before` that are missing from `after`, or have another term there."""
    overwritten: list[Entry] = []
    for index in range(before.commit + 1, before.last_index + 1):
        old = before.find_entry(index)
        if old is None:
            continue
        # An entry that is only too old for the view has not been overwritten.
        new = after.find_entry(old.index)
        has_other_term = new is not None and new.term != old.term
        if old.index > after.last_index or has_other_term:
            overwritten.append(old)
    return overwritten


def choose_columns(
    views: Iterable[View], overwritten: Iterable[Overwritten], now_s: float, count: int
) -> list[int]:
    """Return up to `count` indexes, ascending: where the logs end or differed, then the newest."""
    ends = sorted((view.last_index for view in views), reverse=True)
    pinned: list[Sequence[int]] = [range(end, 0, -1)[:PINNED_MAX] for end in ends]
    pinned += [
        [entry.index for entry in dropped.entries[:PINNED_MAX]]
        for dropped in overwritten
        if now_s - dropped.at_s < PINNED_S
    ]
    # One index from each group in turn, so that a narrow screen still shows every group.
    interleaved = chain.from_iterable(zip_longest(*pinned))
    newest = range(ends[0], 0, -1)[:count]
    wanted = [index for index in dict.fromkeys(chain(interleaved, newest)) if index]
    return sorted(wanted[:count])


def render_row(
    view: View, overwritten: Overwritten, columns: Sequence[int], *, shows_keys: bool
) -> list[Mapping[str, Any]]:
    """Return a member's cell for each column: its `entry` and the one that was `overwritten`."""

    def render(entry: Entry | None) -> Mapping[str, Any] | None:
        if entry is None:
            return None
        return {"term": entry.term, "text": describe(entry, shows_keys=shows_keys)}

    dropped = {entry.index: entry for entry in overwritten.entries}
    return [
        {"entry": render(view.find_entry(index)), "overwritten": render(dropped.get(index))}
        for index in columns
    ]


def describe(entry: Entry, *, shows_keys: bool) -> str:
    """Return what an entry does, in a few words. Values are never included."""
    if entry.kind == EntryKind.CONF_CHANGE:
        return "membership change"
    if not entry.data or entry.data[HEADER_BYTES - 1 :] == _NO_OP:
        return "empty entry of a new leader"
    machine = entry.data[HEADER_BYTES - 1]
    if machine == v2_machine.NUMBER:
        return "v2 write or cluster metadata"
    if machine != v3_machine.NUMBER:
        return "feature level"
    data = entry.data[HEADER_BYTES:]
    name = _V3_COMMANDS.get(data[0], "v3 command")
    if shows_keys and data[0] in (v3.PUT, v3.DELETE_RANGE):
        request = v3.decode(data).request
        assert isinstance(request, (PutRequest, DeleteRangeRequest))
        more = "…" if len(request.key) > KEY_BYTES_MAX else ""
        return f"{name} {printable(request.key[:KEY_BYTES_MAX])}{more}"
    return name
