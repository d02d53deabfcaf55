"""Many small cases in few tests: each test costs pytest and its workers some milliseconds."""

from collections.abc import Callable, Iterable
from functools import wraps
from typing import Any

import pytest


def sampled(values: Iterable[Any], stride: int) -> list[Any]:
    """Return parameters of which every `stride`-th is ordinary, and the others are for the soak."""
    return [
        pytest.param(value, marks=[pytest.mark.soak] if number % stride else [])
        for number, value in enumerate(values)
    ]


def parametrize_batched(
    names: str, values: Iterable[Any], at_once: int = 1000, *, stride: int = 1
) -> Callable[[Callable[..., None]], Any]:
    """Do what `pytest.mark.parametrize` does, with so many cases in one test.

    The first that fails ends its test, and is named at the end of the failure.  Every
    `stride`-th case is an ordinary test, and the others run in the soak.
    """
    first, *others = (name.strip() for name in names.split(","))
    cases = [value if others else (value,) for value in values]
    remaining = [case for number, case in enumerate(cases) if number % stride]
    rows = [
        pytest.param(part[low : low + at_once], *(None for _ in others), marks=marks)
        for part, marks in ((cases[::stride], []), (remaining, [pytest.mark.soak]))
        for low in range(0, len(part), at_once)
    ]

    def decorate(test: Callable[..., None]) -> Any:
        @wraps(test)
        def run(**given: Any) -> None:
            for case in given[first]:
                shown = dict(zip((first, *others), case, strict=True))
                try:
                    test(**{**given, **shown})
                except Exception as error:
                    error.add_note(f"case: {shown}")
                    raise

        return pytest.mark.parametrize((first, *others), rows, ids=range(len(rows)))(run)

    return decorate
