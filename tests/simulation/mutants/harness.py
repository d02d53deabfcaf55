"""Injects a defect by replacing attributes for the duration of a `with` block."""

import inspect
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from textwrap import dedent
from types import CodeType
from typing import Any


class Patches:
    """Replaced attributes of modules and classes, with their original values."""

    def __init__(self) -> None:
        self._saved: list[tuple[Any, str, Any]] = []

    def replace(self, owner: Any, name: str, value: Any) -> Any:
        """Set `owner.name` to `value`, and return the previous value."""
        before = vars(owner)[name]
        self._saved.append((owner, name, before))
        setattr(owner, name, value)
        return before

    def replace_handler(self, table: Any, value: Any, before: Any) -> None:
        """Replace the handler `before` with `value` in each row of a dispatch table."""
        for row in table.values():
            for kind, handler in list(row.items()):
                if handler is before:
                    self._saved.append((row, kind, handler))
                    row[kind] = value

    def rewrite(self, function: Any, old: str, new: str) -> None:
        """Replace the text `old` in a function's source, wherever the lines break."""
        pattern = r"\s+".join(map(re.escape, old.split()))
        source, count = re.subn(pattern, lambda _: new, dedent(inspect.getsource(function)))
        assert count == 1, f"{function.__qualname__} has {old!r} {count} times"
        constants = compile(source, "<mutant>", "exec").co_consts
        code = next(
            one
            for one in constants
            if isinstance(one, CodeType) and one.co_name == function.__name__
        )
        self._saved.append((function, "__code__", function.__code__))
        function.__code__ = code

    def undo(self) -> None:
        """Restore all original values."""
        for owner, name, before in reversed(self._saved):
            if isinstance(owner, dict):
                owner[name] = before
            else:
                setattr(owner, name, before)
        self._saved.clear()


Sabotage = Callable[[Patches], None]


@dataclass(frozen=True, slots=True)
class Mutant:
    """One defect: its name, and the function that injects it.

    `is_v3` means that the defect is in the v3 store, so the store's random histories run
    against it instead of the Raft transcripts. `tests` lists unit test files to run instead of the
    transcripts.
    """

    name: str
    sabotage: Sabotage
    is_v3: bool = False
    tests: tuple[str, ...] = ()


MUTANTS: dict[str, Mutant] = {}


def mutant(name: str, *, is_v3: bool = False) -> Callable[[Sabotage], Sabotage]:
    """Register the decorated function as a mutant."""

    def register(sabotage: Sabotage) -> Sabotage:
        assert name not in MUTANTS
        MUTANTS[name] = Mutant(name, sabotage, is_v3)
        return sabotage

    return register


def rewriting(prefix: str, function: Any, tests: str, **edits: tuple[str, str]) -> None:
    """Register a mutant for each edit of a function's source, named after the edit's keyword."""
    for words, (old, new) in edits.items():
        name = f"{prefix}: {words.replace('_', ' ')}"
        assert name not in MUTANTS
        sabotage = partial(Patches.rewrite, function=function, old=old, new=new)
        MUTANTS[name] = Mutant(name, sabotage, tests=tuple(tests.split()))


def v3_mutant(name: str) -> Callable[[Sabotage], Sabotage]:
    """Register a defect in the v3 store or in the delivery of its watch events."""
    return mutant(name, is_v3=True)


@contextmanager
def sabotaged(defect: Mutant) -> Iterator[None]:
    """Inject the defect for the duration of the block."""
    patches = Patches()
    defect.sabotage(patches)
    try:
        yield
    finally:
        patches.undo()
