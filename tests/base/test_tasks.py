"""An unexpected exception in background work is logged; the work resumes or the process exits."""

import asyncio
import socket
import ssl
import subprocess
import sys
import threading
import time
from contextlib import suppress

import pytest
import uvloop

from etcdpy.base.tasks import RESTART_DELAY_S, spawn_restarting, supervising
from tests.harness.certificates import Authority, client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT
from tests.harness.virtual_time import run_virtual

PROGRAM = """
import asyncio, threading
from etcdpy.base import logs
from etcdpy.base.system.process import run_on_loop
from etcdpy.base.tasks import spawn, spawn_restarting
from etcdpy.base.timers import Timers

def fail():
    raise ValueError("injected")

async def work():
    fail()

async def wait_for(future):
    await future

async def main():
    loop = asyncio.get_running_loop()
    {}

logs.setup("capnslog")
run_on_loop(main())
logs.finish()
"""


def run(statements: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", PROGRAM.format(statements)]
    return subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=DEADLINE_S, check=False
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("start", "expected"),
    [
        ("task = spawn(work(), 'the job')", "the job failed: ValueError('injected')"),
        ("loop.call_soon(fail)", "ValueError('injected')"),
        ("loop.call_later(0.001, fail)", "ValueError('injected')"),
        ("threading.Thread(target=fail, name='t').start()", "thread t failed: ValueError"),
        (
            "f = loop.create_future(); task = spawn(wait_for(f), 'the job'); f.cancel()",
            "the job failed: CancelledError",
        ),
    ],
    ids=["task", "callback", "timer", "thread", "cancelled future"],
)
def test_failed_work_ends_the_process(start: str, expected: str) -> None:
    done = run(f"{start}; await asyncio.sleep(30)")
    assert done.returncode == 1
    (line,) = [line for line in done.stderr.splitlines() if " C | " in line]
    assert "exiting after an unexpected error" in line
    assert expected in line
    assert "Traceback" in done.stderr


def test_work_that_resumes_or_is_cancelled_does_not_end_the_process() -> None:
    done = run(
        "Timers().repeat(0.001, fail); again = spawn_restarting(work, 'the job');"
        " task = spawn(asyncio.sleep(30), 'sleeper'); await asyncio.sleep(0.02); task.cancel();"
        " await asyncio.sleep(0.02)"
    )
    assert done.returncode == 0, done.stderr
    assert "a periodic action failed" in done.stderr
    assert "the job failed; restarting it" in done.stderr
    assert "sleeper" not in done.stderr


def test_a_dial_that_is_cancelled_as_its_handshake_ends_logs_nothing(tmp_path, caplog) -> None:
    authority = Authority(tmp_path)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    pair = authority.issue("server")
    server.load_cert_chain(pair.cert, pair.key)
    client = client_context(authority)

    def respond(end: socket.socket) -> None:
        with suppress(OSError), end:
            server.wrap_socket(end, server_side=True).close()

    async def cancel_after(iterations: int) -> None:
        loop = asyncio.get_running_loop()
        (ours, theirs) = socket.socketpair()
        responder = threading.Thread(target=respond, args=(theirs,))
        responder.start()
        with supervising(loop), ours:
            dial = loop.create_task(
                loop.create_connection(
                    asyncio.Protocol, sock=ours, ssl=client, server_hostname="127.0.0.1"
                )
            )
            for _ in range(iterations):
                await asyncio.sleep(0)
            dial.cancel()
            loop.call_soon(time.sleep, 0.05)  # a busy process finds the response at its next poll
            time.sleep(0.05)  # noqa: ASYNC251
            await asyncio.sleep(0.01)
        responder.join()

    for iterations in (1, 2, 3):
        uvloop.run(cancel_after(iterations))
    assert caplog.text == ""


def test_a_restarting_task_runs_until_it_returns() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        reported = []
        starts_s = []
        loop.set_exception_handler(lambda _, context: reported.append(context["message"]))

        async def work() -> None:
            starts_s.append(loop.time())
            if len(starts_s) < 3:
                raise ValueError("injected")

        await spawn_restarting(work, "the job")
        assert reported == ["the job failed; restarting it"] * 2
        assert starts_s[2] - starts_s[0] == pytest.approx(2 * RESTART_DELAY_S)

    run_virtual(main)
