"""Views of a prefix while the cluster is healthy; test_view_faults.py has the outages."""

import asyncio
import subprocess
import sys
import threading
from queue import SimpleQueue

import pytest

import etcdpy
from etcdpy import Delete, EventType, Put
from etcdpy.client.view_state import ViewState
from tests.client.view_checker import ViewChecker, unwrapped
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def test_a_view_is_a_read_only_mapping_that_reports_each_revision(client, prefix):
    a, b, c = (f"{prefix}{name}".encode() for name in "abc")
    client.txn(success=[Put(b, "1"), Put(c, "2"), Put(prefix[:-1], "outside")])
    calls = SimpleQueue()
    old_b = client.get(b)
    old_c = client.get(c)
    with client.view(prefix, on_change=lambda *call: calls.put(call)) as handle:
        view = unwrapped(handle)
        before = view.snapshot()
        assert view == before == {b: old_b, c: old_c}
        assert (view[b.decode()], view.get(a), b in view, len(view)) == (old_b, None, True, 2)
        assert repr(handle) == f"<View of prefix {prefix.encode()} at revision {view.revision}>"
        assert not view.is_stale
        with pytest.raises(TypeError):
            view[a] = old_b
        caller, events = calls.get(timeout=DEADLINE_S)
        assert caller is view
        assert events == tuple(etcdpy.Event(EventType.PUT, kv, None) for kv in (old_b, old_c))

        revision = client.txn(success=[Put(a, "3"), Put(b, "4"), Delete(c)]).revision
        assert [(one.type, one.key, one.prev_kv) for one in calls.get(timeout=DEADLINE_S)[1]] == [
            (EventType.PUT, a, None),
            (EventType.PUT, b, old_b),
            (EventType.DELETE, c, old_c),
        ]
        assert (list(view), [kv.value for kv in view.values()]) == ([a, b], [b"3", b"4"])
        assert view.revision == view.snapshot().revision == revision
        assert before == {b: old_b, c: old_c}
    assert view.is_stale
    assert list(view) == [a, b]


@pytest.mark.soak
def test_a_reader_never_sees_a_part_of_a_transaction(client, prefix):
    def write(start, value):
        client.txn(success=[Put(f"{prefix}{n}", value) for n in range(start, start + 101)])

    for start in range(0, 505, 101):  # more than one page
        write(start, "")
    checker = ViewChecker(client, prefix)
    for number in range(3):
        write(0, str(number))
        snapshot = checker.view.snapshot()
        assert snapshot[f"{prefix}0"].value == snapshot[f"{prefix}100"].value
    assert checker.verify() >= 4


def test_a_callback_may_fail_or_close_the_view(client, prefix, caplog):
    calls = SimpleQueue()

    def on_change(view, events):
        calls.put(len(events))
        if not events:
            raise ValueError("a bug in the application")
        return view.close()  # `AsyncView` awaits this

    view = client.view(prefix, on_change=on_change)
    client.put(prefix + "a", "")
    assert [calls.get(timeout=DEADLINE_S) for _ in range(2)] == [0, 1]
    wait_until(lambda: view.is_stale, DEADLINE_S, "the end of the view")
    assert "a bug in the application" in caplog.text


def test_closing_the_client_ends_its_views_silently(client, prefix, caplog):
    view = client.view(prefix)
    client.close()
    assert view.is_stale
    assert "etcdpy view" not in [thread.name for thread in threading.enumerate()]
    assert not caplog.records
    with pytest.raises(etcdpy.ClientClosedError):
        client.view(prefix)


def test_a_view_that_cannot_start_raises(connect, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    client = connect("unix://missing.sock:0")
    with pytest.raises(TypeError, match="on_change must be a function"):
        client.view("a", on_change="print")
    with pytest.raises(etcdpy.UnavailableError):
        client.view("a")


def test_an_async_view_must_be_awaited(server, prefix):
    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client:
            view = client.view(prefix)
            with pytest.raises(RuntimeError, match="not loaded yet"):
                len(view)
            async with await view:
                assert view == {}

    asyncio.run(main())


def test_a_reader_waits_until_a_revision_is_applied():
    state = ViewState()
    seen = []
    reader = threading.Thread(target=lambda: seen.extend(state.snapshot()))

    def events():
        yield etcdpy.Event(EventType.PUT, etcdpy.KeyValue(b"a", b"", 2, 2, 1, 0), None)
        reader.start()
        reader.join(0.02)
        yield etcdpy.Event(EventType.PUT, etcdpy.KeyValue(b"b", b"", 2, 2, 1, 0), None)

    state.apply(events(), 2)
    reader.join()
    assert seen == [b"a", b"b"]


@pytest.mark.soak
def test_an_async_view_is_stale_in_a_forked_child_and_says_so_once(server, prefix):
    program = f"""
import asyncio, os, etcdpy
async def main():
    async with etcdpy.AsyncClient({server.client_url!r}) as client, client.view({prefix!r}) as view:
        if not os.fork():
            print(view.is_stale, len(view), flush=True)
            os._exit(0)
        os.wait()
        await client.put({prefix!r}, "")
        while not view:
            await asyncio.sleep(0.01)
        print(view.is_stale, len(view))
asyncio.run(main())
"""
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, timeout=DEADLINE_S, check=True
    )
    assert result.stdout == b"True 0\nFalse 1\n"
    assert result.stderr.count(b"create the AsyncClient after the fork") == 1


def test_a_view_of_a_namespace_has_only_its_keys(server, connect, client, prefix):
    scoped = connect(server.client_url, namespace=prefix)
    client.txn(success=[Put(prefix + "a", ""), Put(prefix[:-1] + "0", "outside")])
    with ViewChecker(scoped, "") as checker:
        client.txn(success=[Put(prefix + "b", ""), Delete(prefix[:-1] + "0")])
    assert list(checker.view) == [b"a", b"b"]


def test_a_client_forgets_the_worker_of_a_closed_view(client, prefix):
    runtime = unwrapped(client)._runtime

    def workers():
        return list(runtime._threads.get() if isinstance(client, etcdpy.Client) else runtime._tasks)

    def is_forgotten():
        client.view(prefix).close()
        return first not in workers()

    with client.view(prefix):
        (first,) = workers()
    wait_until(is_forgotten, DEADLINE_S, "the first view's worker to be dropped")
