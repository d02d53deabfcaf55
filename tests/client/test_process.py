"""The clients and their process: descriptors, fork, signal handlers and system suspend."""

import asyncio
import gc
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from queue import SimpleQueue

import psutil
import pytest

import etcdpy
from etcdpy.client import watch_state
from etcdpy.client.core import pool
from etcdpy.client.core.sockets import SocketConnection
from tests.client.contenders import in_background, revoke
from tests.harness.deadlines import DEADLINE_S


def descriptors_count():
    return psutil.Process().num_fds()


def test_a_blocking_watch_takes_one_descriptor(server, prefix):
    with etcdpy.Client(server.client_url) as client, ExitStack() as stack:
        client.get(prefix)
        before = descriptors_count()
        watches = [stack.enter_context(client.watch(prefix)) for _ in range(20)]
        waits = [in_background(next, watch, None) for watch in watches]
        assert descriptors_count() <= before + len(watches)
        for watch, wait in zip(watches[::2], waits[::2], strict=True):
            watch.close()  # which must not disturb the others
            assert wait.result(DEADLINE_S) is None
        client.put(prefix, "1")
        assert [wait.result(DEADLINE_S).value for wait in waits[1::2]] == [b"1"] * 10


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_client_that_is_dropped_frees_its_descriptors_at_once(server):
    before = descriptors_count()
    gc.disable()
    try:
        etcdpy.Client(server.client_url).get("a")
        assert descriptors_count() <= before
    finally:
        gc.enable()


class HandlerError(Exception):
    """What a signal handler raises, for example to enforce a timeout."""


@pytest.mark.parametrize("kind_of_error", [HandlerError, KeyboardInterrupt])
@pytest.mark.parametrize("step", ["reading", "decoding"])
def test_an_exception_from_a_signal_handler_loses_no_event(
    server, prefix, monkeypatch, kind_of_error, step
):
    def interrupt(*arguments):
        monkeypatch.undo()
        if step == "reading":
            arguments[0]._socket.recv(1 << 16)
        raise kind_of_error

    with etcdpy.Client(server.client_url) as client, client.watch(prefix) as watch:
        client.put(prefix, "1")
        if step == "reading":
            monkeypatch.setattr(SocketConnection, "_receive", interrupt)
        else:
            monkeypatch.setattr(watch_state, "decode_event", interrupt)
        with pytest.raises(kind_of_error):
            watch.poll(DEADLINE_S)
        client.put(prefix, "2")
        assert [watch.poll(DEADLINE_S).value for _ in range(2)] == [b"1", b"2"]


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_an_interrupted_call_does_not_use_up_a_connection_slot(server, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(pool, "CHANNELS_MAX", 1)
    with etcdpy.Client(server.client_url) as client:
        with monkeypatch.context() as patch, suppress(KeyboardInterrupt):
            patch.setattr(pool._Channels, "give_back", interrupt)
            client.get("a")
        assert client.get("a") is None


FORKS = """
import os, signal, sys, threading
import etcdpy

def hold(mutex):  # as the thread that renews leases may at the moment of a fork
    # Without waiting, because that thread may really have held it.
    thread = threading.Thread(target=mutex.acquire, args=(False,))
    thread.start()
    thread.join()

client = etcdpy.Client(sys.argv[1])
with client.lease(60) as lease, client.lock(sys.argv[2]) as lock:
    if not (pid := os.fork()):
        signal.alarm(30)
        hold(client._keeper._mutex)
        hold(lease._state._mutex)
        seen = lock.is_held, lease.is_lost
        with client.lock(sys.argv[2] + "child") as own:
            print(*seen, own.is_held, flush=True)
        sys.exit()
    print(os.waitpid(pid, 0)[1], client.get(lock.key) is not None, lease.id in client.list_leases())
"""


@pytest.mark.slow
def test_a_forked_child_neither_holds_nor_releases_what_its_parent_holds(server, prefix):
    command = [sys.executable, "-c", FORKS, server.client_url, prefix]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.stdout == "False True True\n0 True True\n", result.stderr


@pytest.fixture
def suspend(monkeypatch):
    """A function that makes time pass as a system suspend does: `time.monotonic` misses it."""

    def suspend(seconds):
        monkeypatch.setattr(time, "clock_gettime_ns", lambda clock: read(clock) + seconds * 10**9)

    read = time.clock_gettime_ns
    return suspend


def test_a_lock_is_lost_after_a_system_suspend_beyond_its_ttl(client, prefix, suspend):
    lost = SimpleQueue()
    lock = client.lock(prefix, ttl=600, on_lost=lost.put)
    lock.acquire()
    longer = client.lease(6000)
    suspend(601)
    assert (lock.is_held, lock.is_lost, longer.is_lost) == (False, True, False)
    client.lease(5)  # the renewals wake up for it
    lost.get(timeout=DEADLINE_S)
    assert not client.lease(60).is_lost


def test_a_callback_that_exits_does_not_end_the_callbacks(server):
    lost = SimpleQueue()
    with etcdpy.Client(server.client_url) as client:
        for number in range(2):
            lease = client.lease(60, on_lost=lambda _, n=number: (lost.put(n), sys.exit()))
            revoke(client, lease.id)
            with pytest.raises(etcdpy.LeaseLostError):
                lease.refresh()
            assert lost.get(timeout=DEADLINE_S) == number


def test_a_callback_that_awaits_a_cancelled_task_does_not_end_the_callbacks(server):
    async def main():
        lost = asyncio.Queue()

        async def stop_work(lease):
            work = asyncio.create_task(asyncio.Event().wait())
            work.cancel()
            lost.put_nowait(lease)
            await work

        async with etcdpy.AsyncClient(server.client_url) as client, asyncio.timeout(DEADLINE_S):
            for _ in range(2):
                lease = await client.lease(60, on_lost=stop_work)
                await (await client.attach_lease(lease.id, keep_alive=False)).revoke()
                with pytest.raises(etcdpy.LeaseLostError):
                    await lease.refresh()
                assert await lost.get() is lease

    asyncio.run(main())


EXITS = """
import atexit, sys, threading

# This runs after the exit handlers that are registered later, and gives the thread time to fail.
atexit.register(lambda: thread.join(0.2))

import etcdpy

watch = etcdpy.Client(sys.argv[1]).watch(sys.argv[2])
thread = threading.Thread(target=list, args=[watch], daemon=True)
thread.start()
"""


def test_a_program_with_a_daemon_watch_thread_exits_silently(server, prefix):
    command = [sys.executable, "-c", EXITS, server.client_url, prefix]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
