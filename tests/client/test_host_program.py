"""The clients in a program that fakes the time, patches modules, or disturbs its own event loop."""

import asyncio
import posix
import socket
import ssl
import stat
import subprocess
import sys
import threading
from unittest import mock

import pytest
import time_machine
from freezegun import freeze_time
from pyfakefs.fake_filesystem_unittest import Patcher

import etcdpy
from tests.client.secure_members import files, mutual, secure  # noqa: F401 - fixtures
from tests.harness.certificates import Authority
from tests.harness.deadlines import DEADLINE_S
from tests.harness.green_threads import GREEN
from tests.harness.process import wait_until

FAKES = {
    "freezegun": lambda: freeze_time("2001-01-01", real_asyncio=True),
    "time-machine": lambda: time_machine.travel("2001-01-01", tick=False),
}


@pytest.fixture
def silent_url():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


@pytest.mark.slow
@pytest.mark.parametrize("library", FAKES)
def test_timeouts_end_while_the_time_is_faked(client, connect, silent_url, prefix, library):
    with FAKES[library](), client.watch(prefix) as watch:
        assert watch.poll(0.02) is None
        with pytest.raises(etcdpy.UnavailableError):
            connect(silent_url, timeout=0.05).get("a")


@pytest.mark.soak
@pytest.mark.parametrize("library", FAKES)
def test_a_lease_is_renewed_while_the_time_is_faked(client, prefix, library):
    with FAKES[library](), client.lease(3) as lease:
        client.put(prefix, "1", lease=lease)
        threading.Event().wait(4)
        assert client.get(prefix) is not None
        assert not lease.is_lost


def test_a_frozen_event_loop_says_what_to_do(server, caplog):
    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client:
            with freeze_time("2001-01-01", tick=True):
                await client.get("a")
            assert "real_asyncio=True" not in caplog.text
            with freeze_time("2001-01-01"):
                assert await client.get("missing") is None
                assert await client.get("missing") is None
            assert caplog.text.count("real_asyncio=True") == 1

    asyncio.run(main())


def test_a_watch_works_under_pyfakefs(server, prefix):
    with Patcher(), etcdpy.Client(server.client_url) as client, client.watch(prefix) as watch:
        pipe = client._caller.pool._channels().wakeup.listen()
        assert stat.S_ISFIFO(posix.fstat(pipe.fileno()).st_mode)
        closing = threading.Timer(0.02, watch.close)
        closing.start()
        assert next(watch, None) is None
        closing.join()


def test_a_mock_of_sleep_does_not_shorten_the_pauses_between_dials():
    async def main():
        async with etcdpy.AsyncClient(url) as client:
            client._caller.session.balancer.was_reached = True
            with pytest.raises(etcdpy.UnavailableError):
                await client.get("a", timeout=0.05)

    with socket.socket() as closed, mock.patch("asyncio.sleep") as sleep:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        asyncio.run(main())
    sleep.assert_not_called()


GREEN_CLIENT = """
import signal, ssl, sys, threading
import etcdpy

signal.alarm(60)
url, key, ca_file, cert_file, key_file = sys.argv[1:]
options = {}
if ca_file:
    context = ssl.create_default_context(cafile=ca_file)
    context.load_cert_chain(cert_file, key_file)
    login = {"user": "root", "password": "secret"}
    with etcdpy.Client(url, ssl_context=context, **login) as client:
        client.get(key)
    options = {"ca_file": ca_file, "cert_file": cert_file, "key_file": key_file, **login}
with etcdpy.Client(url, **options) as client:
    def count(watch):
        with client.lock(key + "lock"):
            found = client.get(key + "n")
            client.put(key + "n", str(int(found.value) + 1 if found else 1))
        seen.append(len(next(watch).value))

    seen = []
    threads = [threading.Thread(target=count, args=[client.watch(key)]) for _ in range(4)]
    for thread in threads:
        thread.start()
    with client.watch(key + "n", start_revision=1) as watch:
        while next(watch).value != b"4":
            pass
    client.put(key, "x" * 1000000)
    for thread in threads:
        thread.join()
    print(seen)
"""


def run_green(code, *arguments):
    command = [sys.executable, "-c", code, *map(str, arguments)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.stdout, result.stderr) == (f"{[1000000] * 4}\n", "")


@pytest.mark.slow
@pytest.mark.parametrize("library", ["eventlet", pytest.param("gevent", marks=pytest.mark.soak)])
def test_green_threads_share_a_client(server, prefix, library):
    run_green(GREEN[library] + GREEN_CLIENT, server.client_url, prefix, "", "", "")


@pytest.mark.soak
@pytest.mark.parametrize("library", GREEN)
def test_green_threads_use_tls(secure, mutual, prefix, library):  # noqa: F811
    run_green(GREEN[library] + GREEN_CLIENT, secure.client_url, prefix, *mutual.values())


def offers_http_1(context):
    """Return whether the first message of a handshake offers HTTP/1.1."""
    outgoing = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="a").do_handshake()
    return b"\x08http/1.1" in outgoing.read()


@pytest.mark.slow
def test_an_ssl_context_is_obeyed_and_not_changed(secure, connect, files, tmp_path):  # noqa: F811
    def get(context, url=secure.client_url):
        endpoints = [url]
        connect(endpoints, user="root", password="secret", ssl_context=context).get("a")
        assert endpoints == [url]

    context = files.context()
    context.set_alpn_protocols(["http/1.1"])
    get(context)
    assert offers_http_1(context)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    get(context)
    context.set_ciphers("PSK")
    with pytest.raises(etcdpy.UnavailableError):
        get(context)

    distrusting = ssl.create_default_context(cafile=Authority(tmp_path).path)
    distrusting.load_cert_chain(files.client.cert, files.client.key)
    with pytest.raises(etcdpy.UnavailableError, match="certificate"):
        get(distrusting)
    distrusting.check_hostname = False
    distrusting.verify_mode = ssl.CERT_NONE
    get(distrusting)


def test_a_borrowed_context_checks_the_host_name(secure, files):  # noqa: F811
    from etcdpy.client.borrowed_context import borrow

    port = int(secure.client_url.rpartition(":")[2])
    with (
        socket.create_connection(("127.0.0.1", port)) as plain,
        pytest.raises(ssl.SSLCertVerificationError, match="mismatch"),
    ):
        borrow(files.context()).wrap_socket(plain, server_hostname="other.example")


async def cancel_others():
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def test_background_work_continues_after_the_host_cancels_all_tasks(server, prefix):
    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client, asyncio.timeout(DEADLINE_S):
            changes = asyncio.Queue()
            lost = asyncio.Queue()
            await client.view(prefix, on_change=lambda *_: changes.put_nowait(None))
            lease = await client.lease(60, on_lost=lost.put_nowait)
            for _ in range(2):  # before and after the workers have begun
                await cancel_others()
                await client.put(prefix, "1")
                await changes.get()
            other = await client.lease(2)
            timer = other._state.timer
            while other._state.timer is timer:  # noqa: ASYNC110 - until it is renewed
                await asyncio.sleep(0.01)
            await (await client.attach_lease(lease.id, keep_alive=False)).revoke()
            with pytest.raises(etcdpy.LeaseLostError):
                await lease.refresh()
            assert await lost.get() is lease
            await cancel_others()
        await asyncio.sleep(0.15)
        assert len(asyncio.all_tasks()) == 1

    asyncio.run(main())


@pytest.mark.parametrize("name", ["health check", "etcdpy login", "etcdpy watch"])
def test_a_call_survives_the_cancellation_of_a_helper_task(secure, mutual, name):  # noqa: F811
    cancelled = []

    def cancel_once(loop, work, **options):
        task = asyncio.Task(work, loop=loop, **options)
        loop.call_soon(lambda: task.get_name() != name or cancelled or cancel(task))
        return task

    def cancel(task):
        cancelled.append(task.cancel())

    async def main():
        asyncio.get_running_loop().set_task_factory(cancel_once)
        client = etcdpy.AsyncClient(secure.client_url, user="root", password="secret", **mutual)
        async with client, client.watch(name) as watch:
            assert (await client.put(name, "1")).revision == (await anext(watch)).revision
        assert asyncio.get_running_loop().get_task_factory() is cancel_once

    asyncio.run(main())
    assert cancelled == [True]


ABANDONED = """
import asyncio, sys
import etcdpy

client = etcdpy.AsyncClient(sys.argv[1])
lock = client.lock(sys.argv[2], ttl=2, on_lost=print)
asyncio.run(lock.acquire())
asyncio.run(client.close())
"""


@pytest.mark.soak
def test_a_client_can_be_closed_after_its_loop(server, client, prefix):
    command = [sys.executable, "-c", ABANDONED, server.client_url, prefix]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    wait_until(lambda: not list(client.get_prefix(prefix)), DEADLINE_S, "the lock's expiry")
