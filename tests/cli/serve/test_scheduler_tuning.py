"""Other threads get the GIL, and other processes the CPU, within one slice of the loop's work."""

import os
import platform
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from etcdpy.cli.serve import scheduler_tuning
from etcdpy.cli.serve.scheduler_tuning import INTERVAL_S, TIME_SLICE_NS, tune_scheduling
from etcdpy.cluster.snapshots import taking
from etcdpy.server.replica import notifier
from etcdpy.server.v2 import listing_body
from tests.deploy import systemd
from tests.harness.deadlines import DEADLINE_S
from tests.harness.seccomp import filtered, service_calls

SET_ATTRIBUTES = {"x86_64": 314, "aarch64": 274}
GET_ATTRIBUTES = {"x86_64": 315, "aarch64": 275}
#: The first Linux version that honours and reports a requested time slice.
LINUX = (6, 12)
NICE = 3
# Prints the GIL switch interval and the process's scheduler attributes.
SHOW = """
import ctypes, os, struct, sys
from etcdpy.cli.serve.scheduler_tuning import tune_scheduling
tune_scheduling()
print(sys.getswitchinterval())
attributes = ctypes.create_string_buffer(48)
ctypes.CDLL(None).syscall({number}, 0, attributes, 48, 0)
_, policy, _, nice, _, turn_ns, _, _ = struct.unpack("=IIQiIQQQ", attributes)
print(policy, nice, turn_ns)
"""


# A snapshot works in shorter slices, but other threads can run in the pauses between them.
@pytest.mark.parametrize("slice_s", [taking.PAUSE_S, listing_body.SLICE_S, notifier.SLICE_S])
def test_a_waiting_thread_runs_within_one_slice(slice_s: float) -> None:
    assert 0 < INTERVAL_S < slice_s
    assert slice_s * 1e9 > TIME_SLICE_NS


def run_and_show(first: str = "", launcher: Sequence[str] = ()) -> str:
    """Run `first` and the tuning in a new process, and return what SHOW prints."""
    number = GET_ATTRIBUTES.get(platform.machine())
    release = tuple(int(part) for part in platform.release().split(".")[:2])
    if sys.platform != "linux" or number is None or release < LINUX:
        pytest.skip("this system does not report time slices")
    if scheduler_tuning._UNFILTERED not in scheduler_tuning._STATUS.read_bytes():
        pytest.skip("a seccomp filter is active")
    script = first + SHOW.format(number=number)
    return subprocess.run(
        ["nice", f"-n{NICE}", *launcher, sys.executable, "-c", script],
        check=True,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
    ).stdout


@pytest.mark.parametrize(
    "first",
    [
        "",
        "import os\ndef refuse(*_): raise OSError(38, 'not there')\nos.sched_getscheduler = refuse",
    ],
    ids=["", "musl"],
)
def test_the_process_requests_a_short_time_slice_and_keeps_its_nice_value(first: str) -> None:
    interval, attributes = run_and_show(first).splitlines()
    assert float(interval) == INTERVAL_S
    assert attributes == f"{os.SCHED_OTHER} {os.nice(0) + NICE} {TIME_SLICE_NS}"


@pytest.mark.skipif(platform.machine() not in SET_ATTRIBUTES, reason="unknown call numbers")
@pytest.mark.parametrize("unit", ["current", "0.7.0", "stricter drop-in"])
def test_the_process_survives_each_unit_and_gets_the_slice_under_ours(unit: str) -> None:
    allowed = service_calls(platform.machine())
    call = str(SET_ATTRIBUTES[platform.machine()])
    with_variables = ["env", *systemd.setting("Environment").split()]
    launcher = {
        "current": filtered("only", allowed, with_variables),
        "0.7.0": filtered("only", ",".join(set(allowed.split(",")) - {call}), []),
        "stricter drop-in": filtered("refuse", call, with_variables),
    }[unit]
    slice_ns = int(run_and_show(launcher=launcher).split()[-1])
    assert (slice_ns == TIME_SLICE_NS) == (unit == "current")


@pytest.mark.parametrize("status", [b"Name:\tx\nSeccomp:\t2\nSeccomp_filters:\t1\n", None])
def test_the_system_call_is_skipped_if_seccomp_might_forbid_it(
    status: bytes | None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    if status is not None:
        (tmp_path / "status").write_bytes(status)
    monkeypatch.setattr(scheduler_tuning, "_STATUS", tmp_path / "status")
    monkeypatch.setattr(scheduler_tuning, "_request_short_time_slice", pytest.fail)
    before_s = sys.getswitchinterval()
    try:
        tune_scheduling()
        assert sys.getswitchinterval() == INTERVAL_S
    finally:
        sys.setswitchinterval(before_s)
