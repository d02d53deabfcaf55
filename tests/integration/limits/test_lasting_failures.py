"""Beside a lasting failure, a server with the real collector grows no more than a healthy one.

The servers of a test run side by side under equal writes, for a third of `ETCDPY_SOAK_S`. The first
third of that is their warm-up. Run with `-s` to see the growth per hour.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import NamedTuple

import psutil
import pytest

from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.soak import SOAK_S
from tests.integration.lasting_failures import CONTROLS, FAILURES, Scene

DURATION_S = SOAK_S / 3
STEP_INTERVAL_S = 0.05
#: Shorter pauses between the attempts of a backup.
HURRIED = {
    "etcdpy.server.backup.shipping.session.SEGMENT_INTERVAL_S": 0.1,
    "etcdpy.server.backup.shipping.session.RETRY_MAX_S": 1,
}
GROUPS = {
    "first": list(FAILURES)[:3],
    "requests": list(FAILURES)[3:-2],
    "proxies": list(FAILURES)[-2:],
}

pytestmark = [pytest.mark.soak, pytest.mark.timeout(DURATION_S + LONG_DEADLINE_S)]


class Usage(NamedTuple):
    memory_mb: float
    disk_mb: float
    descriptors: float
    threads: float
    log_lines: float


#: The growth allowed beyond that of the control: once, for noise, and per hour.
NOISE = Usage(memory_mb=3, disk_mb=1, descriptors=8, threads=4, log_lines=30)
HOURLY = Usage(memory_mb=10, disk_mb=10, descriptors=0, threads=0, log_lines=600)
#: The log of slow requests has one line per second.
HOURLY_BY_ROW = {"grpc_proxy_without_members": HOURLY._replace(log_lines=4_000)}


def _measure(scene: Scene) -> Usage:
    process = psutil.Process(scene.server.pid)
    disk_bytes = 0
    for path in scene.server.data_dir.rglob("*"):
        with suppress(FileNotFoundError):
            disk_bytes += path.stat().st_size
    # Snapshots are logged by healthy members too, as often as the writes cause them.
    lines = [line for line in scene.server.log_text().splitlines() if "snap" not in line]
    memory_mb = process.memory_info().rss / 1e6
    return Usage(memory_mb, disk_bytes / 1e6, process.num_fds(), process.num_threads(), len(lines))


def _run_for(scene: Scene, duration_s: float) -> int:
    """Take steps at a steady rate, and return their number."""
    began_s = time.monotonic()
    count = 0
    while time.monotonic() - began_s < duration_s:
        scene.step()
        count += 1
        time.sleep(max(0, began_s + count * STEP_INTERVAL_S - time.monotonic()))
    return count


def _hold(scene: Scene) -> tuple[Usage, str]:
    """Return the growth after the warm-up, and a description of it."""
    _run_for(scene, DURATION_S / 3)
    before = _measure(scene)
    counted = scene.count() if scene.count else 0
    steps = _run_for(scene, DURATION_S * 2 / 3)
    growth = Usage(*(new - old for new, old in zip(_measure(scene), before, strict=True)))
    attempts = f", {scene.count() - counted} attempts" if scene.count else ""
    hours = DURATION_S * 2 / 3 / 3600
    amounts = ", ".join(f"{k} {v:+.2f} ({v / hours:+.0f}/h)" for k, v in growth._asdict().items())
    return growth, f"{steps} steps{attempts}: {amounts}"


@pytest.mark.parametrize("group", GROUPS)
def test_resources_stay_level(group, tmp_path):
    rows = CONTROLS | {name: FAILURES[name] for name in GROUPS[group]}
    with ExitStack() as stack, ThreadPoolExecutor(len(rows)) as pool:
        scenes = [
            stack.enter_context(row(tmp_path / name, lambda one: one.constants.update(HURRIED)))
            for name, row in rows.items()
        ]
        results = dict(zip(rows, pool.map(_hold, scenes), strict=True))
        for name, scene in zip(rows, scenes, strict=True):
            print(f"\n{name}: {results[name][1]}\n{scene.server.log_tail(2)}")
    excesses = []
    hours = DURATION_S * 2 / 3 / 3600
    for name in GROUPS[group]:
        control, _ = results["all_members_up" if name == "member_down" else "healthy"]
        rates = HOURLY_BY_ROW.get(name, HOURLY)
        columns = zip(Usage._fields, results[name][0], control, NOISE, rates, strict=True)
        for field, grown, usual, noise, hourly in columns:
            if grown > max(usual, 0) + noise + hourly * hours:
                excesses.append(f"{name}: {field} grew by {grown:g}, against {usual:g}")
    assert not excesses
