"""`etcdpy backup log URL PREFIX`: lists the changes under a prefix from a continuous backup."""

import json
import os
import sys
from contextlib import suppress
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.durations import NS_PER_MS
from etcdpy.base.go.strconv import parse_uint
from etcdpy.base.progress import printable, say
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.common.interrupts import unwinding_on_signals
from etcdpy.cli.restore.continuous_command import KEY_FILE_FLAG, parse_timeline, parse_typed_time
from etcdpy.cli.restore.list_command import has_v3_writes, parse_format
from etcdpy.cli.restore.log_rows import Table, json_of
from etcdpy.cli.restore.suggestions import choose, suggest
from etcdpy.pb.interval import KeyInterval, prefix_end
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.catalog import Catalog, Range
from etcdpy.server.backup.target import BackupError
from etcdpy.server.restore.continuous.accidents import AccidentFinder
from etcdpy.server.restore.continuous.changes import ChangeCollector, Changes, v2_path_of
from etcdpy.server.restore.continuous.choosing import (
    Axis,
    Point,
    Route,
    choose_newest,
    select_timeline,
)
from etcdpy.server.restore.continuous.deletions import Deletion, DeletionGrouper
from etcdpy.server.restore.continuous.listing import open_archive, read_catalogs
from etcdpy.server.restore.continuous.rehearsing import Rehearsal
from etcdpy.server.restore.continuous.replaying import replay
from etcdpy.server.restore.continuous.restoring import load_any, temporary_versions
from etcdpy.server.restore.continuous.sparse import Scope, SparseLoader
from etcdpy.server.restore.continuous.spooling import Spool, fetching_once, spooling
from etcdpy.server.restore.continuous.time_parsing import ParsedTime
from etcdpy.server.restore.continuous.timelines import describe_gap, first_of, gaps_of, last_of


class _Printer:
    """Prints the changes from `since_ms` on, and looks for accidents among them."""

    def __init__(self, timeline: str, since_ms: int, spool: Spool, table: Table | None) -> None:
        """Without a table, the changes are printed as JSON."""
        self.is_empty = True
        self.finder = AccidentFinder()
        self.rehearsal = Rehearsal(spool)
        self._timeline = timeline
        self._since_ms = since_ms
        self._table = table

    def report(self, entry: Changes, deletion: Deletion | None) -> None:
        is_listed = (deletion.last if deletion else entry).time_ms >= self._since_ms
        if is_listed:
            self.finder.add(entry, deletion)
        if is_listed and deletion is not None and deletion.is_one_row and self._table:
            if entry is deletion.first:
                self._print(self._table.format_run(deletion))
            puts = [change for change in entry.changes if change.action == "put"]
            entry = entry._replace(changes=[put for put in puts if put.key not in entry.marked])
        if entry.time_ms >= self._since_ms:
            for change in entry.changes:
                if self._table is None:
                    self._print(json.dumps(json_of(self._timeline, entry, change)))
                else:
                    self._print(self._table.format_change(entry, change))

    def _print(self, row: str) -> None:
        if self.is_empty and self._table:
            say(self._table.headings)
        self.is_empty = False
        say(row)


def _note(text: str) -> None:
    print(printable(text), file=sys.stderr, flush=True)


def _choose_catalog(url: str, catalogs: list[Catalog], timeline: str, since_ms: int) -> Catalog:
    """Return the timeline to list, and note which changes it lacks. Raises: ConfigError."""
    catalog = choose_newest(select_timeline(url, catalogs, timeline))
    ranges = catalog.ranges()
    if not ranges:
        raise ConfigError(
            f"{url}/{catalog.timeline} has no checkpoint, so its changes cannot be listed; see"
            " etcdpy backup list for other timelines"
        )
    _note(f"Timeline {catalog.timeline} has {first_of(ranges[0])} to {last_of(ranges[-1])}")
    for other in catalogs:
        if not timeline and other is not catalog and other.last_time_ms >= since_ms:
            _note(f"Timeline {other.timeline} is not listed; choose it with --timeline")
    for gap in gaps_of(catalog):
        if gap.after.time_ms >= since_ms:
            _note(f"Warning: {describe_gap(url, catalog.timeline, gap)} or listed")
    return catalog


def _route_through(timeline: str, span: Range, since_ms: int) -> Route:
    starts = [info for info in span.checkpoints if info.time_ms < since_ms]
    end = Point(Axis.INDEX, span.last_index)
    # Start at the newest checkpoint before `since_ms`, or at the first if none is that old.
    checkpoints = starts[::-1] if starts else span.checkpoints[:1]
    return Route(timeline, end, span, checkpoints, None)


def _list(
    archive: Archive,
    route: Route,
    scope: Scope,
    path: bytes,
    printer: _Printer,
    *,
    keeps_values: bool,
) -> None:
    """Report the changes along a route. Raises: BackupError, which names all damage."""
    problems = list[str]()
    grouper = DeletionGrouper(printer.report)
    rehearsal = printer.rehearsal

    def report(entry: Changes) -> None:
        rehearsal.add(entry)
        grouper.add(entry)

    with unwinding_on_signals(), temporary_versions() as versions, fetching_once(archive) as once:
        state = load_any(SparseLoader(once, route, versions, scope), route, problems)
        if state is not None:
            collector = ChangeCollector(state, scope, path, report)
            collector.keeps_values = keeps_values
            collector.on_missed = lambda api, key: rehearsal.add((api, key))
            try:
                is_complete = replay(once, state, route.span, route.point, problems.append)
            except BackupError:
                grouper.finish()
                raise
            grouper.finish()
            rehearsal.leases = {lease.id for lease in state.store.leases}
            if is_complete:
                for problem in dict.fromkeys(problems):
                    _note(f"Warning: {problem}; other objects had the same data")
                return
    reached = first_of(route.span) if state is None else state.moment
    lines = [f"the changes after {reached} cannot be listed:", *dict.fromkeys(problems)]
    advice = "A later --since may start at a checkpoint after the damage."
    raise BackupError("\n  ".join(lines) + f"\n{advice}")


def _run(invocation: Invocation) -> int:
    values = invocation.values
    url = invocation.argument
    prefix = invocation.more_arguments[0]
    since_ms = 0
    if values["since"] is not None:
        _note(values["since"].note)
        since_ms = values["since"].time_ns // NS_PER_MS
    key_path = values["backup-key-file"]
    archive = open_archive(url, key_path or os.environ.get("ETCD_BACKUP_KEY_FILE", ""))
    catalogs = read_catalogs(archive, Point(Axis.TIME, since_ms))
    catalog = _choose_catalog(archive.target.url, catalogs, values["timeline"], since_ms)
    # `etcdctl top` prints a prefix with a final *, so accept that form too.
    prefix = prefix.removesuffix("*")
    low = os.fsencode(prefix)
    interval = None if values["api"] == "v2" else KeyInterval(low, prefix_end(low))
    scope = Scope(interval, has_v2=values["api"] != "v3")
    path = v2_path_of(prefix)
    table = None
    if values["write-out"] != "json":
        table = Table(has_v3=interval is not None and has_v3_writes(catalog))
    with spooling() as spool:
        printer = _Printer(catalog.timeline, since_ms, spool, table)
        for span in catalog.ranges():
            if span.segments and span.last_time_ms >= since_ms:
                route = _route_through(catalog.timeline, span, since_ms)
                _list(archive, route, scope, path, printer, keeps_values=values["values"])
        runs = printer.finder.finish()
        accidents, omitted_count = choose(runs, printer.rehearsal, prefix, values["accidents"])
    if printer.is_empty:
        _note(f"No changes under {prefix} were found.")
    if omitted_count:
        _note(f"Less likely accidents left out: {omitted_count:,}. Raise --accidents to see them.")
    flags = ["--timeline", catalog.timeline] if len(catalogs) > 1 else []
    if key_path:
        flags += ["--backup-key-file", key_path]
    for line in suggest(accidents, prefix, url, flags):
        _note(line)
    return 0


def _parse_api(text: str) -> str:
    if text not in ("v2", "v3"):
        raise ValueError("expected v2 or v3")
    return text


def _parse_since(text: str) -> ParsedTime:
    """Like `--to-time`, and a bare duration is an age, as in `etcdctl top --since`."""
    try:
        return parse_typed_time(text)
    except ValueError:
        with suppress(ValueError):
            return parse_typed_time(f"{text} ago")
        raise


COMMAND: Final = Command(
    name="backup log",
    argument_name="URL PREFIX",
    about=(
        "List the changes under PREFIX in the continuous backup at URL, oldest first. Each has\n"
        "the flag that makes etcdctl restore --from read the state before it. In the v2 API,\n"
        "PREFIX is a key or a directory."
    ),
    example="s3://backups/etcd /registry/configmaps/ --since 1h",
    flags=(
        Flag(
            "since",
            None,
            "List the changes from this time on: an age such as 30m, or a time as for etcdpy"
            " restore --to-time (default: all that the backup has).",
            parser=_parse_since,
            value_name="TIME",
        ),
        Flag(
            "api",
            None,
            "List only the changes in this API: v2 or v3.",
            parser=_parse_api,
            value_name="API",
        ),
        Flag("values", False, "Show each key's value before and after the change."),
        Flag(
            "accidents",
            5,
            "How many possible accidents to list, with twice as many of their directories.",
            parser=parse_uint,
            value_name="N",
        ),
        Flag(
            "timeline",
            "",
            "The timeline to list (default: the newest). etcdpy backup list shows them.",
            parser=parse_timeline,
            value_name="ID",
        ),
        Flag(
            "write-out",
            None,
            "The output format: table (default), or json for one object on each line.",
            "w",
            parser=parse_format,
            value_name="FORMAT",
        ),
        KEY_FILE_FLAG,
    ),
    run=_run,
    is_read_only=True,
)
