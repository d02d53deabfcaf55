"""Under faults, the Python clients' lock has one owner, and their watches have no gap or duplicate.

ETCDPY_SOAK_S is how long new rounds are started. ETCDPY_SEED replays the choices of a failed run.
"""

import itertools
import shutil
import time
from collections import Counter

import pytest

from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.process import Kind
from tests.harness.soak import SOAK_S, STRIKES, draw_seed, reporting_seed
from tests.integration.campaign import draw_plan
from tests.integration.python_clients import (
    COUNTER,
    LOCK,
    Change,
    Observed,
    Write,
    find_faults,
    run_round,
)

HISTORY = [
    Change(2, LOCK + b"/a", b""),
    Change(3, LOCK + b"/b", b""),
    Change(4, COUNTER, b"1 2 0"),
    Change(5, LOCK + b"/a", None),
    Change(6, COUNTER, b"2 3 1"),
]


@pytest.mark.parametrize(
    ("observed", "history", "fault"),
    [
        (Observed([Write(b"1 2 0", 4), Write(b"9")], watched={"w": HISTORY}), HISTORY, None),
        (Observed(), [*HISTORY[:3], HISTORY[4]], "the owner's is 2"),
        (Observed(), [*HISTORY, Change(7, COUNTER, b"2 3 2")], "follows the count 2"),
        (Observed([Write(b"1 2 0")]), HISTORY, "was applied at the revisions [4]"),
        (Observed([Write(b"9", 7)]), HISTORY, "was applied at the revisions []"),
        (Observed(watched={"w": HISTORY[1:]}), HISTORY, "instead of"),
        (Observed(watched={"w": [*HISTORY, HISTORY[-1]]}), HISTORY, "instead of None"),
    ],
)
def test_the_check_finds_each_violation(observed, history, fault):
    faults = list(find_faults(observed, history))
    assert [fault in one for one in faults] == ([] if fault is None else [True])


@pytest.mark.soak
@pytest.mark.timeout(SOAK_S + LONG_DEADLINE_S)
def test_locks_and_watches_keep_their_guarantees(tmp_path, record_property):
    seed, tally, end_s = draw_seed(), Counter(), time.monotonic() + SOAK_S
    labels = [seed] if "." in seed else (f"{seed}.{number}" for number in itertools.count())
    for label in labels:
        directory = tmp_path / label
        directory.mkdir()
        with reporting_seed(label):
            tally += run_round(Kind.ETCDPY, directory, draw_plan(label, STRIKES))
        shutil.rmtree(directory)
        if time.monotonic() >= end_s:
            break
    counts = ", ".join(f"{name}: {count:,}" for name, count in sorted(tally.items()))
    record_property("tally", f"ETCDPY_SEED={seed}: {counts}")
