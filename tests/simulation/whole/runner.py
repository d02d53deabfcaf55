"""Runs each scenario in a forked process, because a run changes its interpreter for good."""

import asyncio
import faulthandler
import gc
import hashlib
import json
import os
import signal
import sys
import tempfile
import traceback
from collections.abc import Iterable, Iterator
from pathlib import Path
from time import process_time
from typing import NamedTuple

from tests.simulation.whole import (
    directed,
    failovers,
    lasting,
    lone_stores,
    past,
    product,
    scenarios,
    stalls,
    v2_clients,
)
from tests.simulation.whole.system import install
from tests.simulation.whole.system.kernel import BOOT_S, KERNEL, Machine, Process
from tests.simulation.whole.violation import ViolationError, fail

#: A run that takes longer in virtual time is stuck.
DURATION_MAX_S = 3000.0
#: And one that takes more CPU time spins.
CPU_MAX_S = 120.0
_exit = os._exit


class Result(NamedTuple):
    name: str  # a seed, or a case of the enumeration
    violation: str
    digest: str  # of the trace
    virtual_s: float
    cpu_s: float
    counts: dict[str, int]


def run_all(names: Iterable[str], process_count: int, **options) -> Iterator[Result]:
    """Yield the results as they arrive. The options are those of `_run`."""
    children: dict[int, tuple[str, Path]] = {}

    def collect() -> Result:
        pid, status = os.wait()
        name, directory = children.pop(pid)
        if status != 0:
            return Result(name, f"the simulator has ended with status {status}", "", 0, 0, {})
        return Result(*json.loads((directory / "result").read_text()))

    with tempfile.TemporaryDirectory() as root:
        for name in names:
            directory = Path(tempfile.mkdtemp(dir=root))
            sys.stdout.flush()
            if (pid := os.fork()) == 0:
                _run_in_child(name, directory, **options)
            children[pid] = name, directory
            if len(children) >= process_count:
                yield collect()
        while children:
            yield collect()


def _run_in_child(name: str, directory: Path, *, coverage=None, is_traced: bool = False) -> None:
    try:
        os.chdir(directory)
        # A finalizer would run in whichever simulated process has its turn, and the trace would
        # depend on the number of allocations. Members enable the collector after their start.
        gc.disable()
        gc.enable = lambda: None
        faulthandler.register(signal.SIGPROF, chain=True)
        signal.setitimer(signal.ITIMER_PROF, CPU_MAX_S)
        if coverage is not None:
            coverage.start()
        result = _run(name, is_traced)
        if coverage is not None:
            coverage.stop()
            coverage.save()
        Path("result").write_text(json.dumps(result))
        sys.__stdout__.flush()
    except BaseException:
        traceback.print_exc(file=sys.__stderr__)
        _exit(1)
    _exit(0)


def _find_kind(seed: int):
    repairs = past if seed % 4 < 2 else scenarios
    return repairs if seed % 3 else stalls


def has_clock_faults(seed: int) -> bool:
    return _find_kind(seed) is not past and v2_clients.plans_clock_faults(seed)


def _run(name: str, is_traced: bool) -> Result:
    seed = int(name) if name.isdigit() else int(hashlib.sha256(name.encode()).hexdigest()[:8], 16)
    digest = hashlib.sha256()
    counts = {}
    directory = f"{Path.cwd()}/"

    def trace(process: Process, text: str) -> None:
        line = f"{KERNEL.now - BOOT_S:.6f} {process.machine.name} {text}".replace(directory, "")
        digest.update(line.encode())
        if is_traced and text.strip():
            sys.__stdout__.write(line.rstrip() + "\n")
        if "Traceback (most recent call last)" in text:
            KERNEL.at(0.0, fail, f"{process.machine.name} has logged an exception: {text}")

    def main() -> int:
        if name.isdigit():
            os.environ.setdefault("ETCDPY_TEST_WEBSOCKET", "false" if seed % 5 == 4 else "")
            scenario = _find_kind(seed).run_seed(seed)
        elif name.startswith("failover-"):
            scenario = failovers.run_seed(int(name.removeprefix("failover-")))
        elif name.startswith("lone-"):
            scenario = lone_stores.run_seed(int(name.removeprefix("lone-")))
        elif name.startswith("lasting-"):
            scenario = lasting.run_seed(int(name.removeprefix("lasting-")))
        else:
            scenario = scenarios.run_case(name, seed) if ":" in name else directed.find(name)(seed)
        with asyncio.Runner(loop_factory=install.Loop) as runner:
            counts.update(runner.run(scenario).counts)
            process.kill(0)

    install.replace_the_rest(seed)
    KERNEL.on_output = trace
    violation = ""
    KERNEL.at(BOOT_S + DURATION_MAX_S, fail, "the run does not end")
    process = Process(Machine("operator", "10.0.1.1"), main)
    try:
        KERNEL.run(process)
    except ViolationError as error:
        violation = str(error)
    except Exception:
        violation = traceback.format_exc()
    KERNEL.thread = None
    return Result(
        name, violation, digest.hexdigest()[:16], KERNEL.now - BOOT_S, process_time(), counts
    )


def prepare() -> None:
    install.replace_clocks_and_threads()
    product.load()
    gc.collect()
    gc.freeze()
