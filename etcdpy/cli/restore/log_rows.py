"""The rows that `etcdpy backup log` prints, as a table or as JSON."""

from typing import Any, Final

from etcdpy.base.go.gotext import escape_unprintable, go_quote_bytes
from etcdpy.base.go.sizes import size_text
from etcdpy.server.restore.continuous.changes import Change, Changes
from etcdpy.server.restore.continuous.deletions import Deletion
from etcdpy.server.restore.continuous.times import format_time_ms

_HEADINGS: Final = ("TIME", "API", "REVISION", "STATE BEFORE", "ACTION", "KEYS")
_ROW: Final = "{0:24}  {1:3}  {2:10}  {3:22}  {4:6}  {5}"
_ROW_WITHOUT_REVISION: Final = "{0:24}  {1:3}  {3:22}  {4:6}  {5}"


class Table:
    """Formats the rows one at a time, because the log is printed while it is read."""

    def __init__(self, *, has_v3: bool) -> None:
        self._pattern = _ROW if has_v3 else _ROW_WITHOUT_REVISION
        self.headings = self._pattern.format(*_HEADINGS)

    def format_change(self, entry: Changes, change: Change) -> str:
        """Return the row of one of an entry's changes."""
        revision = str(entry.revision) if change.api == "v3" else "-"
        return self._format(entry, change, revision, _describe(change))

    def format_run(self, run: Deletion) -> str:
        """Return the one row of a series of deletions."""
        first = run.first.changes[0]
        change = Change(
            first.api, "delete", run.lowest, run.highest, run.key_count, user=first.user
        )
        span = f"{run.first.position}..{run.last.position}"
        if change.api == "v3":
            return self._format(run.first, change, span, _describe(change))
        return self._format(run.first, change, "-", f"{_describe(change)} (--deleted {span})")

    def _format(self, entry: Changes, change: Change, revision: str, keys: str) -> str:
        time = format_time_ms(entry.time_ms)
        flag = "--rev" if change.api == "v3" else "--log-index"
        before = f"{flag} {entry.position - 1}"
        return self._pattern.format(time, change.api, revision, before, change.action, keys)


def json_of(timeline: str, entry: Changes, change: Change) -> dict[str, Any]:
    """Return the object for one of an entry's changes."""
    is_v3 = change.api == "v3"
    revision_before = entry.revision - 1 if is_v3 else entry.revision
    return {
        "time": format_time_ms(entry.time_ms),
        "api": change.api,
        "timeline": timeline,
        "revision": entry.revision if is_v3 else None,
        "index": entry.log_index,
        "before": {"revision": revision_before, "index": entry.log_index - 1},
        "action": change.action,
        "key": _decode(change.key),
        "lastKey": _decode(change.last_key) or None,
        "count": change.key_count or None,
        "valueBytes": change.value_bytes,
        "lease": _lease_text(change.lease) if change.lease else None,
        "user": _decode(change.user) or None,
        "modifiedIndex": change.modified_index,
        "ttl": change.ttl_s,
        "prevValue": None if change.prev_value is None else _decode(change.prev_value),
        "value": None if change.value is None else _decode(change.value),
    }


def _describe(change: Change) -> str:
    keys = _decode(change.key)
    notes = []
    if change.last_key:
        keys = f"{change.key_count:,} keys, from {keys} to {_decode(change.last_key)}"
    elif change.key_count != 1:
        notes.append(f"with {change.key_count - 1:,} below it" if change.key_count else "directory")
    if change.modified_index is not None:
        notes.append(f"index {change.modified_index}")
    if change.ttl_s is not None:
        notes.append(f"TTL {change.ttl_s}")
    if change.value_bytes is not None:
        notes.append(size_text(change.value_bytes))
    if change.lease:
        notes.append(f"lease {_lease_text(change.lease)}")
    if change.user:
        notes.append(f"user {_decode(change.user)}")
    text = escape_unprintable(f"{keys} ({', '.join(notes)})" if notes else keys)
    if change.prev_value is None and change.value is None:
        return text
    return f"{text}: {_quote(change.prev_value)} -> {_quote(change.value)}"


def _quote(value: bytes | None) -> str:
    return "none" if value is None else go_quote_bytes(value).decode()


def _decode(data: bytes) -> str:
    return data.decode("utf-8", "backslashreplace")


def _lease_text(lease: int) -> str:
    return f"{lease % 2**64:016x}"
