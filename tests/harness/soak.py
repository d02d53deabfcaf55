"""The duration and the random seeds of fault campaigns."""

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager

SOAK_S = float(os.environ.get("ETCDPY_SOAK_S", "1800"))
STRIKES = 6  # in one round


def draw_seed() -> str:
    return os.environ.get("ETCDPY_SEED") or f"{secrets.randbits(32):08x}"


@contextmanager
def reporting_seed(seed: str) -> Iterator[None]:
    """Say at a failure how to draw the same once more."""
    try:
        yield
    except BaseException as error:
        test = os.environ.get("PYTEST_CURRENT_TEST", "").partition(" ")[0]
        error.add_note(f"again: ETCDPY_SEED={seed} pytest -m '' '{test}'")
        raise
