"""Views and the connection state of watches, while members fail or lose their data."""

import asyncio
import shutil
import threading
from queue import SimpleQueue

import pytest

import etcdpy
from etcdpy import Delete, EventType, Put
from etcdpy.client.paged_read import PagedRead
from tests.client.contenders import stopped
from tests.client.view_checker import ViewChecker, unwrapped
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

pytestmark = pytest.mark.soak


class HeldCallback:
    """Records the calls, and holds the first, so that a test can act while the view is frozen."""

    def __init__(self):
        self.released = threading.Event()
        self._calls = SimpleQueue()

    def __call__(self, view, events):
        self._calls.put([(one.type, one.key, one.value) for one in events])
        if isinstance(view, etcdpy.AsyncView):
            return asyncio.to_thread(self.released.wait, DEADLINE_S)
        return self.released.wait(DEADLINE_S)

    def next(self):
        return self._calls.get(timeout=DEADLINE_S)


def test_a_view_reports_the_net_changes_after_an_outage_and_a_compaction(launch, connect):
    member = launch().start()
    with etcdpy.Client(member.client_url) as writer:
        writer.txn(success=[Put("a/changed", "1"), Put("a/deleted", "1"), Put("a/kept", "1")])
        callback = HeldCallback()
        view = unwrapped(connect(member.client_url).view("a/", on_change=callback))
        callback.next()
        member.kill()
        member.start()
        writer.txn(success=[Put("a/changed", "2"), Put("a/brief", ""), Delete("a/deleted")])
        writer.delete("a/brief")
        writer.compact(writer.put("a/changed", "3").revision, physical=True)
        callback.released.set()
        assert callback.next() == [
            (EventType.PUT, b"a/changed", b"3"),
            (EventType.DELETE, b"a/deleted", b""),
        ]
        writer.put("a/new", "4")
        assert callback.next() == [(EventType.PUT, b"a/new", b"4")]
        assert (list(view), view.is_stale) == ([b"a/changed", b"a/kept", b"a/new"], False)


@pytest.mark.parametrize("writes_count", [1, 5], ids=["behind", "past"])
def test_a_view_follows_a_cluster_whose_revision_went_back(launch, connect, writes_count):
    """The new history has the same key at the same revision, with another value."""
    member = launch().start()
    with etcdpy.Client(member.client_url) as writer:
        for key in ("a/1", "a/2", "b"):
            writer.put(key, "old")
        callback = HeldCallback()
        view = unwrapped(connect(member.client_url).view("a/", on_change=callback))
        callback.next()
        member.kill()
        shutil.rmtree(member.data_dir)
        member.start()
        last = max(writer.put(key, "new").revision for key in ["a/1", *"bbbb"][:writes_count])
        callback.released.set()
        assert callback.next() == [(EventType.PUT, b"a/1", b"new"), (EventType.DELETE, b"a/2", b"")]
        assert view.revision == last
        writer.put("a/3", "new")
        assert callback.next() == [(EventType.PUT, b"a/3", b"new")]


def test_a_view_starts_again_after_a_compaction_between_two_pages(launch, connect, monkeypatch):
    url = launch().start().client_url
    next_call = PagedRead.next_call
    pages = []
    with etcdpy.Client(url) as writer:
        for start in range(0, 600, 100):
            writer.txn(success=[Put(f"a/{n}", "") for n in range(start, start + 100)])

        def compacting(read):
            pages.append(read)
            if len(pages) == 2:
                writer.compact(writer.delete("a/0").revision)
            return next_call(read)

        monkeypatch.setattr(PagedRead, "next_call", compacting)
        assert len(unwrapped(connect(url).view("a/"))) == 599


def test_a_view_stays_stale_until_it_is_permitted_again(launch, connect, caplog):
    member = launch("--bcrypt-cost=4").start()
    with etcdpy.Client(member.client_url, user="root", password="secret") as root:
        for name in ("root", "app"):
            root.auth.add_user(name, "secret")
            root.auth.add_role(name)
            root.auth.grant_role(name, name)
        root.auth.enable()
        client = connect(member.client_url, user="app", password="secret")
        with pytest.raises(etcdpy.PermissionDeniedError):
            client.view("a/")
        root.auth.grant_permission("app", "read", "a/", prefix=True)
        view = unwrapped(client.view("a/"))
        root.auth.revoke_role("app", "app")
        member.kill()
        member.start()
        wait_until(lambda: "permission denied" in caplog.text, DEADLINE_S, "the warning")
        assert view.is_stale
        root.put("a/1", "")
        root.auth.grant_role("app", "app")
        wait_until(lambda: "a/1" in view and not view.is_stale, DEADLINE_S, "the recovery")


def test_watches_and_views_notice_a_crash_a_hang_and_a_lost_leader(kind, connect, tmp_path, caplog):
    with Cluster(kind, tmp_path, 2, steady=False) as cluster:
        member, other = cluster.start().members
        client = connect(member.client_url, timeout=DEADLINE_S)
        checker = ViewChecker(client, "a/")
        watch = client.watch("b")

        def wait_for(is_connected):
            def is_reported():
                assert watch.poll(0.05) is None
                return watch.is_connected == is_connected != checker.view.is_stale

            wait_until(is_reported, DEADLINE_S, f"is_connected={is_connected}")

        assert watch.is_connected
        for victim in (other, member):
            client.put("a/1", victim.name)
            victim.kill()
            wait_for(False)
            cluster.restart([victim])
            wait_for(True)
        with stopped(member):
            wait_for(False)
        wait_for(True)
        assert checker.verify() >= 2
        watch.close()
        assert not watch.is_connected
    for subject in ("the watch of key b'b'", "the view of prefix b'a/'"):
        lines = [line for line in caplog.messages if line.startswith(subject)]
        assert lines[0] == f"{subject} is disconnected: {member.client_url}: etcdserver: no leader"
        assert any("keepalive ping failed" in line for line in lines)
        assert sum("has reconnected after" in line for line in lines) >= 3


def test_a_view_recovers_from_a_compaction_during_a_slow_callback(launch, connect, caplog):
    url = launch().start().client_url
    callback = HeldCallback()
    view = unwrapped(connect(url).view("a/", on_change=callback))
    with etcdpy.Client(url) as writer:
        for _ in range(400):  # more than the buffers between the store and the view hold
            writer.put("a/1", bytes(64 << 10))
        writer.compact(last := writer.put("a/2", "").revision, physical=True)
    callback.released.set()
    wait_until(lambda: view.revision == last and not view.is_stale, DEADLINE_S, "the recovery")
    assert list(view) == [b"a/1", b"a/2"]
    assert "have been compacted" in caplog.text
