"""`etcdpy backup list URL`: shows what a continuous backup can restore. It needs no key."""

import json
import sys
from typing import Any, Final, NamedTuple

from etcdpy.base.go.sizes import size_text
from etcdpy.base.progress import say
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.mvcc.store import FIRST_REVISION
from etcdpy.server.backup import objects
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.catalog import Catalog
from etcdpy.server.backup.opening import open_target
from etcdpy.server.engine.bump import BUMP_STEP
from etcdpy.server.restore.continuous.downloads import OBJECT_ERRORS
from etcdpy.server.restore.continuous.listing import read_catalogs
from etcdpy.server.restore.continuous.timelines import Moment, first_of, gaps_of, last_of
from etcdpy.server.restore.continuous.times import format_time_ms
from etcdpy.server.settings.backup_url import find_doubt

#: This many objects are tried to find a timeline's key, in case the newest are damaged.
_PROBES_MAX: Final = 3


class _Summary(NamedTuple):
    """`key_id` is empty if the timeline is not encrypted, and None if that is unknown."""

    catalog: Catalog
    size_bytes: int
    key_id: bytes | None


def _summarize(archive: Archive, catalog: Catalog) -> _Summary:
    size_bytes = sum(info.size_bytes for info in catalog.segments)
    for folder in (objects.CHECKPOINTS, objects.CHUNKS):
        listed = archive.target.list_objects(f"{catalog.timeline}/{folder}")
        size_bytes += sum(info.size_bytes for info in listed)
    names = [info.name for info in catalog.segments[-_PROBES_MAX:]]
    names += [info.name for info in catalog.checkpoints[-_PROBES_MAX:]]
    for name in reversed(names):
        try:
            return _Summary(catalog, size_bytes, archive.read_key_id(name))
        except OBJECT_ERRORS:
            continue
    return _Summary(catalog, size_bytes, None)


def _rows_of(summary: _Summary, *, has_v3: bool) -> list[tuple[str, ...]]:
    catalog, size_bytes, key_id = summary
    spans = [(first_of(span), last_of(span), "restorable") for span in catalog.ranges()]
    spans += [(gap.before, gap.after, "gap") for gap in gaps_of(catalog)]
    spans.sort(key=lambda span: (span[0].log_index, span[1].log_index))
    cells = [
        (
            state,
            format_time_ms(first.time_ms),
            format_time_ms(last.time_ms),
            f"{first.revision}-{last.revision}"
            if has_v3
            else f"{first.log_index}-{last.log_index}",
        )
        for first, last, state in spans
    ]
    if not cells:
        cells = [("no checkpoint", "-", "-", "-")]
    if key_id is None:
        encryption = "unknown"
    elif key_id:
        encryption = f"key {key_id.hex()}"
    else:
        encryption = "none"
    first_row = (catalog.timeline, *cells[0], size_text(size_bytes), encryption)
    return [first_row, *((catalog.timeline, *row, "", "") for row in cells[1:])]


def has_v3_writes(catalog: Catalog) -> bool:
    """Return whether v3 was written since the cluster's start or restore. This needs no key."""
    return catalog.highest_revision % BUMP_STEP > FIRST_REVISION


def _table_of(summaries: list[_Summary]) -> str:
    # v2's writes show only as entries of the log.
    has_v3 = any(has_v3_writes(summary.catalog) for summary in summaries)
    heading = "REVISIONS" if has_v3 else "LOG-INDEXES"
    rows: list[tuple[str, ...]] = [
        ("TIMELINE", "STATE", "FROM", "TO", heading, "SIZE", "ENCRYPTION")
    ]
    for summary in summaries:
        rows += _rows_of(summary, has_v3=has_v3)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows)


def _json_of_moment(moment: Moment) -> dict[str, Any]:
    time = format_time_ms(moment.time_ms)
    return {"time": time, "revision": moment.revision, "index": moment.log_index}


def _json_of(summary: _Summary) -> dict[str, Any]:
    catalog, size_bytes, key_id = summary
    return {
        "id": catalog.timeline,
        "sizeBytes": size_bytes,
        "encrypted": None if key_id is None else bool(key_id),
        "keyId": key_id.hex() if key_id else None,
        "ranges": [
            {
                "from": _json_of_moment(first_of(span)),
                "to": _json_of_moment(last_of(span)),
                "checkpoints": len(span.checkpoints),
            }
            for span in catalog.ranges()
        ],
        "gaps": [
            {"from": _json_of_moment(gap.before), "to": _json_of_moment(gap.after)}
            for gap in gaps_of(catalog)
        ],
    }


def parse_format(text: str) -> str:
    """Parse the value of `--write-out`. Raises: ValueError."""
    if text not in ("table", "simple", "json"):  # etcdctl calls its default format `simple`
        raise ValueError("expected table or json")
    return text


def _run(invocation: Invocation) -> int:
    archive = Archive(open_target(invocation.argument), None)
    summaries = [_summarize(archive, catalog) for catalog in read_catalogs(archive)]
    if doubt := find_doubt(invocation.argument):
        print(f"warning: {doubt}", file=sys.stderr)
    if invocation.values["write-out"] == "json":
        say(json.dumps({"url": archive.target.url, "timelines": list(map(_json_of, summaries))}))
    else:
        say(_table_of(summaries))
    return 0


COMMAND: Final = Command(
    name="backup list",
    argument_name="URL",
    about=(
        "Show the timelines of the continuous backup at URL, a directory or s3://bucket/prefix,\n"
        "and the times and revisions that each can restore. To find damage, use etcdpy verify."
    ),
    example="s3://backups/etcd -w json",
    flags=(
        Flag(
            "write-out",
            None,
            "The output format: table (default) or json.",
            "w",
            parser=parse_format,
            value_name="FORMAT",
        ),
        Flag(
            "backup-key-file", None, "Ignored, because a listing needs no key.", value_name="FILE"
        ),
    ),
    run=_run,
    is_read_only=True,
)
