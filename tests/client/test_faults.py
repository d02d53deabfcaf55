"""Calls and watches while members crash, hang or are cut off."""

import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import pytest

import etcdpy
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = pytest.mark.soak


@pytest.fixture(
    params=[
        pytest.param(Kind.ETCDPY, id="etcdpy"),
        pytest.param(Kind.ETCD, id="etcd", marks=pytest.mark.live),
        pytest.param(Kind.ETCD, id="etcd-3.4", marks=[pytest.mark.live, pytest.mark.etcd_3_4]),
    ]
)
def kind(request):
    return request.param


@contextmanager
def paused(member):
    member.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        member.send_signal(signal.SIGCONT)


def write(client, key):
    """Write a key until that succeeds, which may write it more than once."""
    for _ in range(10):
        with suppress(etcdpy.UnavailableError, etcdpy.DeadlineExceededError):
            return client.put(key, "", timeout=3).revision
    raise AssertionError("the cluster does not accept writes")


def revisions_until(watch, last):
    revisions = []
    while watch.revision < last:
        event = watch.poll(DEADLINE_S)
        assert event is not None, revisions
        revisions.append(event.revision)
    return revisions


def test_a_watch_has_no_gap_or_duplicate_across_restarts(launch, connect):
    member = launch().start()
    client = connect(member.client_url)
    with client.watch("a") as watch, ThreadPoolExecutor(1) as threads:
        first = watch.revision + 1
        member.kill()  # before the first event
        assert watch.poll(0.05) is None
        member.start()
        last = max(write(client, "a") for _ in range(10))
        seen = [next(watch).revision for _ in range(3)]
        member.stop()
        waiting = threads.submit(revisions_until, watch, last + 10)
        member.start()
        last = max(write(client, "a") for _ in range(10))
        seen += waiting.result(DEADLINE_S) + revisions_until(watch, last)
    assert seen == list(range(first, last + 1))


def test_a_watch_resumes_for_a_caller_that_never_waits(launch, connect):
    member = launch().start()
    with connect(member.client_url).watch("a") as watch:
        member.kill()
        member.start()
        write(connect(member.client_url), "a")
        wait_until(lambda: watch.poll(0) is not None, 10, "the event")


def test_a_watch_raises_if_what_it_has_missed_is_compacted(launch, connect):
    member = launch().start()
    client = connect(member.client_url)
    with client.watch("a") as watch:
        member.kill()
        member.start()
        client.compact(max(write(client, "a") for _ in range(3)))
        with pytest.raises(etcdpy.CompactedError):
            watch.poll(DEADLINE_S)


def test_a_watch_raises_if_the_cluster_has_lost_its_revision(launch, connect):
    member = launch().start()
    client = connect(member.client_url)
    seen = max(write(client, "a") for _ in range(3))
    with client.watch("a") as watch, client.watch("a", start_revision=seen + 1) as from_next:
        member.kill()
        shutil.rmtree(member.data_dir)
        member.start()
        for one in (watch, from_next):
            with pytest.raises(etcdpy.FutureRevisionError, match=f"reached revision {seen}"):
                one.poll(DEADLINE_S)


def test_a_watch_of_a_future_revision_survives_a_restart(launch, connect):
    member = launch().start()
    client = connect(member.client_url)
    with client.watch("a", start_revision=5) as watch:
        member.kill()
        member.start()
        assert watch.poll(1) is None
        while write(client, "a") < 5:
            pass
        assert watch.poll(DEADLINE_S).revision == 5


def test_a_release_keeps_its_timeout_and_is_finished_later(launch, connect, monkeypatch):
    # A release that took the time of other cleanups would not return while the member hangs.
    monkeypatch.setattr("etcdpy.client.coordination.keeper._CLEANUP_TIMEOUT_S", 3600.0)
    member = launch().start()
    client = connect(member.client_url, timeout=3600)
    lock = client.lock("a", ttl=600)
    lock.acquire()
    with paused(member), pytest.raises(etcdpy.RequestError):
        lock.release(timeout=0.1)
    wait_until(lambda: not client.count_prefix("a/"), DEADLINE_S, "the release")


def test_a_write_to_a_member_that_hangs_is_sent_once(launch, connect):
    member = launch().start()
    client = connect(member.client_url)
    client.put("a", "1")
    with paused(member):
        with pytest.raises(etcdpy.DeadlineExceededError) as write_error:
            client.put("a", "2", timeout=0.5)
        with pytest.raises(etcdpy.RequestError) as read_error:
            client.txn(success=[etcdpy.Get("a")], timeout=0.5)
    assert (write_error.value.may_have_applied, read_error.value.may_have_applied) == (True, False)
    assert client.put("a", "3", prev_kv=True).prev_kv.version <= 2
    member.kill()
    with pytest.raises(etcdpy.UnavailableError, match="connection refused"):
        client.get("a", timeout=0.5)


@pytest.mark.parametrize("fault", ["crash", "hang", "partition"])
def test_calls_and_watches_leave_a_failed_member(kind, connect, tmp_path, fault):
    with Cluster(kind, tmp_path, 3, links=fault == "partition", steady=False).start() as cluster:
        victim, *others = [cluster.leader(), *cluster.followers()]
        client = connect([member.client_url for member in (victim, *others)], timeout=DEADLINE_S)
        with client.watch("a") as watch, ExitStack() as stack:
            first = write(client, "a")
            if fault == "crash":
                victim.kill()
            elif fault == "hang":
                stack.enter_context(paused(victim))
            else:
                cluster.links.split([victim.name], [member.name for member in others])
            last = max(write(client, "a") for _ in range(3))
            assert client.get("a").mod_revision >= last
            assert revisions_until(watch, last) == list(range(first, last + 1))


def test_a_read_leaves_a_member_that_hangs_within_its_deadline(kind, connect, tmp_path):
    with Cluster(kind, tmp_path, 3, steady=False).start() as cluster:
        leader = cluster.leader()
        (follower, other) = cluster.followers()
        for first, victim in (
            (follower, follower),
            (other, leader),  # the client's member responds, but cannot confirm the read
            (leader, leader),
        ):
            rest = [member.client_url for member in (leader, follower, other)]
            client = connect([first.client_url, *rest])
            revision = write(client, "a")
            with paused(victim):
                assert client.get("a", timeout=10).mod_revision == revision
