"""Runs many small cases in few tests, because each test costs pytest some milliseconds."""

from collections.abc import Callable, Iterable
from functools import wraps
from typing import Any

import pytest


def sampled(values: Iterable[Any], stride: int) -> list[Any]:
    """Return parameters of which every `stride`-th is unmarked and the others are marked `soak`."""
    return [
        pytest.param(value, marks=[pytest.mark.soak] if number % stride else [])
        for number, value in enumerate(values)
    ]


def parametrize_batched(
    names: str, values: Iterable[Any], at_once: int = 1000, *, stride: int = 1
) -> Callable[[Callable[..., None]], Any]:
    """Like `pytest.mark.parametrize`, but with `at_once` cases in each test.

    The first failing case ends its test and is named in the failure. Every `stride`-th case runs in
    the ordinary suite, and the others are marked `soak`.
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
