"""Process setup on a restricted system (open files, processors), and repeated stop signals."""

import asyncio
import platform
import resource
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator

import pytest

from etcdpy.base.system import process
from etcdpy.base.system.process import raise_descriptor_limit, run_on_loop
from etcdpy.base.system.signals import EXIT_CODE
from tests.harness.deadlines import DEADLINE_S
from tests.harness.pid_one import as_pid_one
from tests.harness.seccomp import filtered

FILES = 300
PRLIMIT = {"x86_64": "302", "aarch64": "261"}


@pytest.fixture
def _lower_limit() -> Iterator[None]:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (before[1] - 1, before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


@pytest.mark.usefixtures("_lower_limit")
@pytest.mark.parametrize("error", [ValueError("not allowed to raise maximum limit"), OSError(1)])
def test_a_file_limit_that_cannot_be_raised_is_logged_once(
    error: Exception, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """This happens when the hard limit exceeds `fs.nr_open`."""

    def refuse(_kind: int, _limits: tuple[int, int]) -> None:
        raise error

    soft = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    with monkeypatch.context() as patched:
        patched.setattr(resource, "setrlimit", refuse)
        assert raise_descriptor_limit() == soft
    (line,) = caplog.messages
    assert line == f"cannot raise the open file limit, continuing with {soft}: {error}"


def test_limits_are_read_even_if_the_system_call_is_forbidden() -> None:
    number = PRLIMIT.get(platform.machine())
    if number is None:
        pytest.skip("the call's number is not known here")
    script = (
        "from etcdpy.base.system.process import raise_descriptor_limit\n"
        "from etcdpy.server.monitoring.process_stats import descriptors_max, virtual_bytes_max\n"
        "print(raise_descriptor_limit(), descriptors_max(), virtual_bytes_max())"
    )
    command = filtered("refuse", number, [sys.executable, "-c", script])
    lowered = ["sh", "-c", f'ulimit -S -n {FILES}; exec "$@"', "sh", *command]
    done = subprocess.run(lowered, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    if done.returncode and not done.stderr:
        pytest.skip("system calls cannot be filtered here")
    assert done.stdout.split() == [str(FILES), str(FILES), str(2**64 - 1)], done.stderr


def test_the_thread_count_follows_the_usable_processors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process, "usable_count", lambda: 2)
    gate = threading.Event()

    async def count_threads() -> int:
        before = threading.active_count()
        waiting = [asyncio.ensure_future(asyncio.to_thread(gate.wait)) for _ in range(50)]
        await asyncio.sleep(0)
        count = threading.active_count() - before
        gate.set()
        await asyncio.gather(*waiting)
        return count

    assert run_on_loop(count_threads()) == 2 + process.EXTRA_THREADS


@pytest.mark.parametrize("is_first", [False, True])
def test_a_second_signal_ends_a_process_that_is_already_stopping(is_first: bool) -> None:
    script = (
        "import asyncio, os, signal\nfrom etcdpy.base.system.process import catch_signals\n"
        "async def stop():\n"
        "  asked = catch_signals()\n"
        "  os.kill(os.getpid(), signal.SIGTERM)\n"
        "  print((await asked).name, flush=True)\n"
        "  os.kill(os.getpid(), signal.SIGTERM)\n"
        "  await asyncio.sleep(60)\n"
        "asyncio.run(stop())"
    )
    command = [sys.executable, "-c", script]
    done = subprocess.run(
        as_pid_one(command) if is_first else command,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    code = EXIT_CODE if is_first else -signal.SIGTERM
    assert (done.stdout, done.returncode) == ("SIGTERM\n", code), done.stderr
