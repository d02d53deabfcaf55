"""The clients as web servers use them: after a fork, on pooled threads, and once per request.

`tests/acceptance/test_web_servers.py` has the same cases with gunicorn, uWSGI and FastAPI.
"""

import asyncio
import gc
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import Context
from queue import SimpleQueue

import pytest

import etcdpy
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

PRELUDE = """
import ctypes, os, queue, signal, sys, threading, time
import etcdpy

url, prefix, how = sys.argv[1:]
client = etcdpy.Client(url, timeout=60)
etcdpy.client.view_updater._RESTART_WAIT_S = 60

def in_child(work):
    # uWSGI calls the C function, so Python runs no fork hooks.
    if not (pid := os.fork() if how == "os" else ctypes.PyDLL(None).fork()):
        # Otherwise Python itself can crash at a lock, because it still lists the parent's waiting
        # threads. That is one reason why the manual tells uWSGI's users to turn the hooks on.
        ctypes.pythonapi._PyParkingLot_AfterFork()
        signal.alarm(60)
        try:
            print(*work(), flush=True)
        except BaseException as error:
            print(repr(error), flush=True)
        os._exit(0)
    os.waitpid(pid, 0)

def settle():
    # Without the hooks, a child inherits the GIL's state, so no other thread may be waiting for it.
    time.sleep(0.1)
    sys.setswitchinterval(100)
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Only our own member, because nothing here depends on the server."""
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member")) as member:
        yield member.start()


@pytest.fixture(params=["os", "libc"])
def run(request, server, prefix):
    """A function that runs a program after `PRELUDE`, and returns its lines."""

    def run(program, url=server.client_url):
        # Unbuffered, because Python's lock on stderr stays held if another thread logs at the fork.
        command = [sys.executable, "-uc", PRELUDE + program, url, prefix, request.param]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    return run


@pytest.mark.slow
def test_a_view_continues_in_a_child_and_in_its_child(run):
    program = """
changes = queue.SimpleQueue()
client.put(prefix, "old")
view = client.view(prefix, on_change=lambda _, events: changes.put(events[-1].value))
changes.get()

def work(depth=0):
    client.put(prefix, "new")
    first = view[prefix].value  # a worker's first request may come long after the fork
    while changes.get() != b"new":
        pass
    client.put(prefix, "newer")
    seen = first, changes.get(), view[prefix].value, view.is_stale
    if not depth:
        settle()
        in_child(lambda: work(1))
    client.close()
    return seen

settle()
in_child(work)
client.put(prefix, "last")
while changes.get() != b"last":
    pass
print(view.is_stale)
"""
    assert run(program) == [*["b'new' b'newer' b'newer' False"] * 2, "False"]


def test_a_child_gets_the_callback_that_the_fork_interrupted(run):
    program = """
changes, parent = queue.SimpleQueue(), os.getpid()

def on_change(view, events):
    changes.put([event.value for event in events])
    if os.getpid() == parent:
        threading.Event().wait()

client.put(prefix, "1")
view = client.view(prefix, on_change=on_change)
changes.get()
settle()
in_child(lambda: (len(view), changes.get()))
"""
    assert run(program) == ["1 [b'1']"]


@pytest.mark.slow
def test_a_child_that_a_callback_forks_does_not_repeat_that_callback(run):
    program = """
done = threading.Event()

def on_change(view, events):
    settle()
    in_child(lambda: (len(view), view.is_stale))
    done.set()

view = client.view(prefix, on_change=on_change)
done.wait()
"""
    assert run(program) == ["0 True"]


@pytest.mark.slow
def test_a_child_keeps_the_contents_and_warns_during_an_outage(run, tmp_path):
    program = """
import logging
logging.basicConfig(stream=sys.stdout, format="%(process)d %(message)s")
client.put(prefix, "old")
view = client.view(prefix)

def work():
    os.kill(MEMBER, signal.SIGSTOP)
    etcdpy.client.view_updater._RESTART_WAIT_S = 0.1
    try:
        print(os.getpid(), view[prefix].value, view.is_stale)
    finally:
        os.kill(MEMBER, signal.SIGCONT)
    while view.is_stale:
        time.sleep(0.01)
    return os.getpid(), "current"

settle()
in_child(work)
"""
    with Member(Kind.ETCDPY, tmp_path) as member:
        lines = run(program.replace("MEMBER", str(member.start().pid)), member.client_url)
    child = lines[-1].split()[0]
    warning, contents, *_, last = (line for line in lines if line.split()[0] == child)
    assert "the view of" in warning
    assert (contents, last) == (f"{child} b'old' True", f"{child} current")


@pytest.mark.parametrize("run", ["os"], indirect=True)  # the parent's retries compete for the GIL
def test_a_child_does_not_wait_for_a_view_that_was_stale_at_the_fork(run, tmp_path):
    program = """
etcdpy.client.view_updater._RESTART_WAIT_S = 600
client = etcdpy.Client(url, timeout=600)  # a child that waits is ended by its alarm
client.put(prefix, "old")
view = client.view(prefix)
os.kill(MEMBER, signal.SIGKILL)
while not view.is_stale:
    time.sleep(0.01)

def work():
    seen = view[prefix].value, view.is_stale
    client.close()
    return seen

in_child(work)
"""
    with Member(Kind.ETCDPY, tmp_path) as member:
        lines = run(program.replace("MEMBER", str(member.start().pid)), member.client_url)
    assert lines == ["b'old' True"]


def test_a_child_takes_its_turn_at_a_lock_object_that_its_parent_holds(run):
    program = """
lock = client.lock(prefix)
lock.acquire()
key = lock.key

def work():
    client.delete(key)
    with lock:
        return lock.is_held, lock.key != key

settle()
in_child(work)
"""
    assert run(program) == ["True True"]


def test_a_child_does_not_wait_for_its_parents_threads_when_it_closes(run):
    program = """
lease = client.lease(600)
etcdpy.client.coordination.keeper._CLEANUP_TIMEOUT_S = 600
settle()
in_child(lambda: [client.close()])
"""
    assert run(program) == ["None"]


@pytest.fixture
def blocking(server):
    with etcdpy.Client(server.client_url, timeout=DEADLINE_S) as client:
        yield client


def test_requests_take_turns_at_a_lock_on_one_pooled_thread(blocking, prefix):
    lock = blocking.lock(prefix)
    with ThreadPoolExecutor(1) as pool:  # FastAPI runs each step in a new copy of a context
        assert pool.submit(Context().run, lock.acquire).result()
        with pytest.raises(etcdpy.LockTimeoutError):
            pool.submit(Context().run, lock.acquire, timeout=0.01).result()
        second = pool.submit(Context().run, lock.acquire)
        lock.release()
        assert second.result(DEADLINE_S)


def test_a_blocking_lock_does_not_wait_for_another_task_of_its_own_loop(blocking, prefix):
    async def request():
        lock.acquire(timeout=DEADLINE_S)

    async def main():
        await asyncio.create_task(request())
        with pytest.raises(RuntimeError, match="not reentrant"):
            await asyncio.create_task(request())

    lock = blocking.lock(prefix)
    asyncio.run(main())


@pytest.mark.parametrize("exit_thread", [0, 1, 2])
def test_only_the_winners_dependency_resigns_on_any_pooled_thread(blocking, prefix, exit_thread):
    @contextmanager
    def dependency():
        with election:
            yield election.campaign("a", blocking=False)

    def step(thread, *call):
        return pools[thread].submit(Context().run, *call).result()

    election = blocking.election(prefix)
    pools = [ThreadPoolExecutor(1) for _ in range(3)]
    winner = dependency()
    loser = dependency()
    with pools[0], pools[1], pools[2]:
        assert (step(0, winner.__enter__), step(1, loser.__enter__)) == (True, False)
        step(exit_thread, loser.__exit__, None, None, None)
        assert election.is_leader
        step(exit_thread, winner.__exit__, None, None, None)
        assert election.leader() is None


def wait_for_threads_to_end(before):
    wait_until(lambda: set(threading.enumerate()) <= before, DEADLINE_S, "the end of the threads")


def test_a_view_that_is_dropped_ends_unless_it_has_a_callback(blocking, prefix):
    changes = SimpleQueue()
    blocking.view(prefix, on_change=lambda _, events: changes.put(len(events)))
    before = set(threading.enumerate())
    for _ in range(3):
        assert not blocking.view(prefix)
    gc.collect()
    wait_for_threads_to_end(before)
    blocking.put(prefix, "1")
    assert [changes.get(timeout=DEADLINE_S) for _ in range(2)] == [0, 1]


def test_an_async_client_keeps_no_task_for_what_a_request_has_used(server, prefix):
    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client, asyncio.timeout(DEADLINE_S):
            async with client.lock(prefix, ttl=600, on_lost=print):
                assert len(await client.view(prefix)) == 1
            while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
                await asyncio.wait(tasks)

    asyncio.run(main())


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_client_that_is_dropped_after_a_request_keeps_no_thread(server, prefix):
    before = set(threading.enumerate())
    with etcdpy.Client(server.client_url).lock(prefix, ttl=600, on_lost=print):
        pass
    wait_for_threads_to_end(before)
    gc.collect()


def test_the_threads_start_again_for_a_later_lock(blocking, prefix):
    before = set(threading.enumerate())
    lost = SimpleQueue()
    lock = blocking.lock(prefix, ttl=600, on_lost=lost.put)
    for _ in range(2):
        lock.acquire()
        assert "etcdpy lease renewals" in {one.name for one in set(threading.enumerate()) - before}
        blocking.delete(lock.key)
        assert lost.get(timeout=DEADLINE_S) is lock
        with pytest.raises(etcdpy.LeaseLostError):
            lock.release()
        wait_for_threads_to_end(before)


LIKE_WINDOWS = """
import asyncio, os, select, socket, sys, time

for name in ("fcntl", "termios", "resource", "pwd", "grp", "uvloop"):
    sys.modules[name] = None
for module, names in (
    (time, [name for name in dir(time) if name.lower().startswith("clock_")]),
    (os, ["fork", "register_at_fork", "fdatasync"]),
    (select, ["poll"]),
):
    for name in names:
        delattr(module, name)

from etcdpy import AsyncClient

async def main(url, prefix, path):
    async with AsyncClient(url, timeout=60) as client, client.lock(prefix) as lock:
        async with client.view(prefix) as view:
            print(lock.is_held, len(view), await client.maintenance.snapshot(path) > 0)

asyncio.run(main(*sys.argv[1:]))
"""


def test_the_async_client_needs_no_posix_module_or_clock(server, prefix, tmp_path):
    command = [sys.executable, "-c", LIKE_WINDOWS, server.client_url, prefix, tmp_path / "a.db"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout == "True 1 True\n", done.stderr
