"""Runs `etcdpy import` in the test's process, and loads the directory that it has created."""

import io
import math
from collections.abc import Iterator
from contextlib import closing, contextmanager, redirect_stderr, redirect_stdout
from functools import partial
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import pytest

from etcdpy.base import progress
from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.cli import main
from etcdpy.cli.common import command
from etcdpy.cli.importing.command import COMMAND
from etcdpy.mvcc import machine as keys_machine
from etcdpy.mvcc.store import Store
from etcdpy.server.bootstrap.bootstrap import restorers_of
from etcdpy.server.bootstrap.loading import load
from etcdpy.server.restore import new_member
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import Files, OsFiles
from etcdpy.store.wal.writer import Limits
from etcdpy.tree import machine as tree_machine
from etcdpy.tree.tree import Tree


class Outcome(NamedTuple):
    code: int
    out: str
    err: str


def run_import(source: Path, new: Path, *flags: str) -> Outcome:
    args = ["import", str(source), "--data-dir", str(new), *flags]
    with (
        redirect_stdout(io.StringIO()) as out,
        redirect_stderr(io.StringIO()) as err,
        mock.patch.object(new_member, "claim_gc"),  # the collector belongs to pytest
        mock.patch.object(main.log_outputs, "setup"),  # and so do the loggers
        mock.patch.object(main.logs, "setup"),
        mock.patch.object(progress, "INTERVAL_S", math.inf),  # a slow step would write to stderr
    ):
        code = command.run(COMMAND, args, partial(main._load, environ={}))
    return Outcome(code, out.getvalue(), err.getvalue())


@contextmanager
def loaded(path: Path | str, files: Files | None = None) -> Iterator[tuple[Store, Tree]]:
    """Load a data directory as a member's start does."""
    with closing(DataDir.open(files or OsFiles(), str(path))) as data_dir:
        state = load(data_dir, Limits(), restorers_of(data_dir))
        with closing(state.recovered.storage):
            yield state.states[keys_machine.NUMBER], state.states[tree_machine.NUMBER]


@contextmanager
def imported(source: Path, new: Path, *flags: str) -> Iterator[tuple[Store, Tree]]:
    outcome = run_import(source, new, *flags)
    assert outcome.code == 0, outcome.err
    with loaded(new) as state:
        yield state


def rejected(source: Path, new: Path, *flags: str) -> str:
    """Return the error of an import that must fail and leave nothing that starts."""
    outcome = run_import(source, new, *flags)
    assert outcome.code == 1, outcome
    if new.exists():
        with pytest.raises((ConfigError, FatalError), match="restore"):
            DataDir.open(OsFiles(), str(new))
    return outcome.err
