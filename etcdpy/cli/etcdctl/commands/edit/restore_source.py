"""Opens the backup or snapshot file that `restore --from` names, for either API."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.cli.common.flags import Options
from etcdpy.cli.common.interrupts import unwinding_on_signals
from etcdpy.cli.etcdctl.errors import ArgumentsError, CtlError
from etcdpy.server.restore.continuous.extracting import Source

_MOMENT_FLAGS: Final = ("rev", "time", "index", "log-index", "deleted", "overwritten")


def source_of(options: Options) -> Source:
    """Return the source and the moment that the flags select. Raises: ArgumentsError."""
    if not options.text("from"):
        raise ArgumentsError("restore needs --from, a continuous backup or a snapshot file")
    moments = [f"--{name}" for name in _MOMENT_FLAGS if name in options.given]
    if len(moments) > 1:
        raise ArgumentsError(f"give only one of {' and '.join(moments)}")
    if options.is_on("all") and not options.given.keys() & {"deleted", "overwritten"}:
        raise ArgumentsError("--all needs --deleted or --overwritten")
    if options.is_on("prune") and options.given.keys() & {"deleted", "overwritten"}:
        raise ArgumentsError(
            f"--prune needs a moment such as --time, because {moments[0]} keeps all later writes"
        )
    for name in ("rev", "index", "log-index"):
        if name in options.given and options.number(name) <= 0:
            raise ArgumentsError(f"--{name} must be at least 1, got {options.number(name)}")
    return Source(
        location=options.text("from"),
        time=options.text("time"),
        revision=options.number("rev"),
        log_index=options.number("log-index"),
        modified_index=options.given.get("index", 0),  # only v2 has this flag
        timeline=options.text("timeline"),
        key_file=options.text("backup-key-file"),
        deleted=_span_of(options, "deleted"),
        overwritten=_span_of(options, "overwritten"),
        restores_all=options.is_on("all"),
    )


def _span_of(options: Options, name: str) -> tuple[int, int] | None:
    if name not in options.given:
        return None
    if match := re.fullmatch(r"(\d{1,19})(?:\.\.(\d{1,19}))?", options.text(name), re.ASCII):
        first = int(match[1])
        last = int(match[2] or match[1])
        if 1 < first <= last:
            return first, last
    raise ArgumentsError(f"--{name} must be a number above 1, or a range such as 1235..1274")


@contextmanager
def reading_source() -> Iterator[None]:
    """Convert the source's errors, and unwind the block before a signal kills the process.

    An open source may keep decrypted data in temporary files, which must not be left behind.
    Raises: CtlError.
    """
    try:
        with unwinding_on_signals():
            yield
    except (ConfigError, FatalError) as error:
        raise CtlError(str(error)) from None
