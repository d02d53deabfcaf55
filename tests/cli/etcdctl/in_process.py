"""Runs etcdctl commands in the test process, which is hundreds of times faster than a new one."""

import os
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import BinaryIO
from unittest.mock import patch

from etcdpy.cli.etcdctl.etcdctl import main
from tests.harness.patient_etcdctl import long_defaults

_STREAMS = ("stdin", "stdout", "stderr")


def run(
    args: Sequence[str],
    environment: Mapping[str, str],
    stdin: bytes,
    directory: str,
    main: Callable[[], int] = main,
    *,
    is_patient: bool = True,
) -> tuple[int, bytes, bytes]:
    """Run a command to completion, and return its exit code and output.

    With `is_patient`, the timeouts that the command is not given are long.
    """
    with tempfile.TemporaryFile() as given, _file() as out, _file() as err, _kept_signals():
        given.write(stdin)
        given.seek(0)
        before = Path.cwd()
        os.chdir(directory)
        try:
            with (
                _streams(given, out, err),
                patch.object(sys, "argv", ["etcdctl", *args]),
                patch.dict(os.environ, environment, clear=True),
                long_defaults() if is_patient else nullcontext(),
            ):
                code = main()
                sys.stdout.flush()
                sys.stderr.flush()
        finally:
            os.chdir(before)
        return code, _all_of(out), _all_of(err)


def _file() -> BinaryIO:
    return tempfile.TemporaryFile()


def _all_of(file: BinaryIO) -> bytes:
    file.seek(0)
    return file.read()


@contextmanager
def _streams(*files: BinaryIO) -> Iterator[None]:
    """Redirect the standard streams to files, for the command's child processes too."""
    kept = [os.dup(number) for number in range(3)]
    objects = [getattr(sys, name) for name in _STREAMS]
    try:
        for number, file in enumerate(files):
            os.dup2(file.fileno(), number)
            stream = os.fdopen(number, "w" if number else "r", closefd=False)
            setattr(sys, _STREAMS[number], stream)
        yield
    finally:
        for number, (copy, stream) in enumerate(zip(kept, objects, strict=True)):
            os.dup2(copy, number)
            os.close(copy)
            setattr(sys, _STREAMS[number], stream)


@contextmanager
def _kept_signals() -> Iterator[None]:
    kept = {one: signal.getsignal(one) for one in (signal.SIGINT, signal.SIGPIPE, signal.SIGTERM)}
    try:
        yield
    finally:
        for one, handler in kept.items():
            signal.signal(one, handler)
