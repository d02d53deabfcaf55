"""A download that ran ahead of an earlier pass causes no second one, however late it runs."""

import time
from concurrent.futures import CancelledError, ThreadPoolExecutor

import pytest

from etcdpy.server.backup.directory import DirectoryTarget
from etcdpy.server.backup.target import MissingObjectError
from etcdpy.server.restore.continuous.listing import list_runs, open_archive, read_catalogs
from etcdpy.server.restore.continuous.restoring import find_route
from etcdpy.server.restore.continuous.spooling import fetching_once
from tests.server.restore.continuous import backups


@pytest.fixture
def backup(tmp_path):
    """Return an archive and its last segment."""
    cluster = backups.Source(tmp_path)
    cluster.put(b"a", b"")
    cluster.checkpoint()
    cluster.put(b"b", b"")
    cluster.ship()
    archive = open_archive(str(tmp_path), "")
    route = find_route(archive, read_catalogs(archive), "", None)
    *_, info = list_runs(archive, route.timeline, route.span.segments, route.span.last_index)
    return archive, info


@pytest.mark.parametrize("failure_count", [0, 1])
def test_concurrent_readers_share_a_successful_download(backup, monkeypatch, failure_count):
    (archive, info), fetched, get = backup, [], DirectoryTarget.get

    def get_slowly(target, name):
        fetched.append(name)
        time.sleep(0.1)
        if len(fetched) <= failure_count:
            raise MissingObjectError(name)
        return get(target, name)

    monkeypatch.setattr(DirectoryTarget, "get", get_slowly)
    with fetching_once(archive) as once, ThreadPoolExecutor(3) as threads:
        futures = [threads.submit(once.get_segment, info) for _ in range(3)]
    assert sum(one.exception() is not None for one in futures) == failure_count
    assert fetched == [info.name] * (1 + failure_count)


def test_no_download_begins_after_the_last_pass(backup):
    archive, info = backup
    with fetching_once(archive) as once:
        assert once.get_segment(info) == archive.get_segment(info)
    with pytest.raises(CancelledError):
        once.get_segment(info)
