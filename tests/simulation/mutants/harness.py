"""The harness: a defect is a set of replaced attributes, for the time of a `with` block."""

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
    """Replaced attributes of modules and classes, and what they were."""

    def __init__(self) -> None:
        self._saved: list[tuple[Any, str, Any]] = []

    def replace(self, owner: Any, name: str, value: Any) -> Any:
        """Put `value` in the place of `owner.name`, and return what stood there."""
        before = vars(owner)[name]
        self._saved.append((owner, name, before))
        setattr(owner, name, value)
        return before

    def replace_handler(self, table: Any, value: Any, before: Any) -> None:
        """Put `value` in the place of the handler `before`, in each row of a dispatch table."""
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
        """Put everything back."""
        for owner, name, before in reversed(self._saved):
            if isinstance(owner, dict):
                owner[name] = before
            else:
                setattr(owner, name, before)
        self._saved.clear()


Sabotage = Callable[[Patches], None]


@dataclass(frozen=True, slots=True)
class Mutant:
    """One defect: what it is called, and what puts it in.

    `is_of_keys`: v3's machine has it, whose own tests are tried on it, and not the core's.
    `tests`: the files of the unit tests that are tried on it instead of the transcripts.
    """

    name: str
    sabotage: Sabotage
    is_of_keys: bool = False
    tests: tuple[str, ...] = ()


MUTANTS: dict[str, Mutant] = {}


def mutant(name: str, *, is_of_keys: bool = False) -> Callable[[Sabotage], Sabotage]:
    """Add the function under this decorator to the list of mutants."""

    def register(sabotage: Sabotage) -> Sabotage:
        assert name not in MUTANTS
        MUTANTS[name] = Mutant(name, sabotage, is_of_keys)
        return sabotage

    return register


def rewriting(prefix: str, function: Any, tests: str, **edits: tuple[str, str]) -> None:
    """Add a mutant for each edit of a function's source. Its name ends with the keyword's words."""
    for words, (old, new) in edits.items():
        name = f"{prefix}: {words.replace('_', ' ')}"
        assert name not in MUTANTS
        sabotage = partial(Patches.rewrite, function=function, old=old, new=new)
        MUTANTS[name] = Mutant(name, sabotage, tests=tuple(tests.split()))


def keys_mutant(name: str) -> Callable[[Sabotage], Sabotage]:
    """Add a defect of v3's keys, or of the way to those who watch them."""
    return mutant(name, is_of_keys=True)


@contextmanager
def sabotaged(defect: Mutant) -> Iterator[None]:
    """Have the defect in for as long as the block lasts."""
    patches = Patches()
    defect.sabotage(patches)
    try:
        yield
    finally:
        patches.undo()
