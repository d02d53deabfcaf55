"""Describes the likeliest accidents at the end of `backup log`, each with its command."""

import os
import time
from collections.abc import Iterator
from typing import Final

from etcdpy.base.deletion_runs import KUBERNETES_ROOT, RUN_GAP_MS
from etcdpy.base.go.durations import NS_PER_MS
from etcdpy.base.go.gotext import escape_unprintable
from etcdpy.cli.common.shell_words import shell_word
from etcdpy.server.restore.continuous.accidents import Accident, Kind, rank
from etcdpy.server.restore.continuous.changes import LISTED_DELETIONS_MAX
from etcdpy.server.restore.continuous.rehearsing import Rehearsal
from etcdpy.server.restore.continuous.times import format_time_ms

#: Fewer keys in one directory do not stand out from the rest of their run.
_LOOP_KEYS_MIN: Final = 3


def choose(
    runs: list[Accident], rehearsal: Rehearsal, typed: str, limit: int
) -> tuple[list[Accident], int]:
    """Return the lines to list, the likeliest last, and the number of those that are left out.

    The runs come before the parts of any, so that a loop over many directories hides no other run.
    """
    counted = set[Accident]()
    # Rehearse more runs than are listed, because some will turn out to change nothing.
    for size in (4 * limit, 40 * limit):
        candidates = [run for run in runs[:size] if run not in counted]
        candidate_parts = [part for run in candidates for part in run.parts]
        batch = {*candidates, *candidate_parts[: 4 * limit]}
        rehearsal.count(batch, os.fsencode(typed))
        counted |= batch
        worthy_count = sum(
            run.is_worth_listing for run in runs[:size] if run.kind != Kind.REWRITTEN
        )
        if worthy_count >= limit:
            break
    runs = rank([run for run in runs if run.is_worth_listing])
    chosen = [run for run in runs if run in counted][:limit]
    parts = [part for run in runs for part in run.parts if part.is_worth_listing]
    counted_parts = [part for part in parts if part in counted]
    shown = {*chosen, *counted_parts[: 2 * limit]}
    lines = [line for run in chosen for line in _lines_of(run) if line in shown]
    return lines[::-1], len(runs) + len(parts) - len(lines)


def _lines_of(run: Accident) -> list[Accident]:
    """Return a run and its parts, the likeliest first.

    Single requests beside a loop in one directory were probably meant. Several requests in a second
    directory are probably the same loop, and Kubernetes spreads one change over directories.
    """
    loops = [part for part in run.parts if part.first < part.last]
    if len(loops) == 1 and not run.kubernetes:
        (loop,) = loops
        if loop.key_count >= _LOOP_KEYS_MIN and 2 * loop.key_count > run.key_count:
            return [loop, run, *(part for part in run.parts if part is not loop)]
    return [run, *run.parts]


def suggest(accidents: list[Accident], typed: str, url: str, flags: list[str]) -> Iterator[str]:
    """Yield the lines for the accidents under the prefix `typed`. Each command gets `flags`."""
    if any(accident.kubernetes for accident in accidents):
        if not KUBERNETES_ROOT.startswith(os.fsencode(typed)):
            yield "If a whole Namespace was deleted, use the prefix /registry/ instead."
        yield (
            "Stop kube-controller-manager during the restore. Its garbage collector remembers"
            " deleted owners, and would delete their dependents again."
        )
    if accidents:
        yield "Possible accidents and the commands that undo them, the likeliest last:"
    for accident in accidents:
        prefix = os.fsdecode(accident.prefix_within(os.fsencode(typed)))
        span = (
            f"{accident.first}..{accident.last}"
            if accident.first < accident.last
            else str(accident.first)
        )
        words = ["--from", url, "--overwritten" if accident.is_write else "--deleted", span, *flags]
        if _needs_prefix_flag(accident, prefix):
            words.append("--prefix")
        if accident.is_unfinished:
            words.append("--overwrite")
        if accident.kind is Kind.REVOKED:
            words.append("--without-lease")
        words = [*words, "--", prefix] if prefix.startswith("-") else [prefix, *words]
        yield escape_unprintable(_describe(accident, prefix))
        api_number = accident.api.removeprefix("v")
        yield f"  ETCDCTL_API={api_number} etcdctl restore {' '.join(map(shell_word, words))}"


def _needs_prefix_flag(accident: Accident, prefix: str) -> bool:
    """Return whether `restore` would miss keys if it took the prefix for a key or a directory."""
    if accident.api == "v2" or prefix.endswith("/"):
        return False
    if not prefix:  # `restore` takes that for all keys only with the flag
        return True
    return not os.fsencode(prefix) == accident.lowest == accident.highest


def _describe(accident: Accident, prefix: str) -> str:
    count = accident.key_count
    noun = "key" if count == 1 else "keys"
    text = f"{format_time_ms(accident.first_ms)}: {count:,} {accident.api} {noun}"
    text += f" {accident.kind} at {prefix or 'the root'}"
    if accident.user:
        text += f" by user {os.fsdecode(accident.user)}"
    if accident.parts:
        text += f" (the whole run, in {len(accident.parts):,} directories)"
    if accident.kind is Kind.REWRITTEN:
        text += " (add --overwrite to replace their new values)"
    is_recent = time.time_ns() // NS_PER_MS - accident.last_ms <= RUN_GAP_MS
    is_long = accident.first != accident.last and count > LISTED_DELETIONS_MAX
    is_stuck = accident.kubernetes and accident.kubernetes.is_open and accident.is_unfinished
    if is_stuck or (is_recent and is_long):
        text += " (this had not finished where the backup ends: stop it, and list it again)"
    return text
