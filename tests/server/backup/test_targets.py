"""The contract of `Target`, for a directory and for a real S3 server."""

import secrets
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from etcdpy.server.backup.objects import CHUNK_BYTES
from etcdpy.server.backup.opening import open_target
from etcdpy.server.backup.target import BackupError, MissingObjectError, Target
from tests.harness import seaweedfs
from tests.harness.seaweedfs import SeaweedFS

#: The server may have to be downloaded first. `make test` has `test_s3.py` instead.
with_s3 = pytest.mark.soak


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SeaweedFS]:
    with SeaweedFS(tmp_path_factory.mktemp("s3")) as server:
        yield server


@pytest.fixture(params=["directory", pytest.param("s3", marks=with_s3)])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    if request.param == "directory":
        return str(tmp_path / "a b+ü" / "backup")
    return request.getfixturevalue("s3").url(f"{secrets.token_hex(4)}/a b+ü/backup")


@pytest.fixture
def target(url: str) -> Target:
    return open_target(url)


def names(target: Target, folder: str, after: str = "") -> list[str]:
    return [found.name for found in target.list_objects(folder, after)]


def test_objects_come_back_as_they_were_stored(target: Target) -> None:
    contents = {f"t/chunks/{size}": secrets.token_bytes(size) for size in (0, 1, CHUNK_BYTES + 99)}
    for name, content in [*contents.items()] * 2:  # a new leader may upload an object again
        target.put(name, content)
    assert {name: target.get(name) for name in contents} == contents
    listed = list(target.list_objects("t/chunks"))
    assert [one[:2] for one in listed] == [(name, len(data)) for name, data in contents.items()]
    assert all(abs(one.modified_s - time.time()) < 600 for one in listed)


def test_a_location_that_was_never_written_is_empty(target: Target, url: str) -> None:
    assert target.url == url
    assert (target.list_folders(), names(target, "t/log")) == ([], [])
    target.delete([])
    target.delete(["t/log/1"])
    with pytest.raises(MissingObjectError) as caught:
        target.get("t/log/1")
    assert str(caught.value) == f"{url}/t/log/1 is missing"


def test_listings_are_sorted_and_stay_within_their_folder(target: Target, url: str) -> None:
    for name in ("t/log/3", "t/log/1", "t/log/2-x", "t/logs/4", "t/log/sub/5", "t-2/log/6", "top"):
        target.put(name, b"x")
    open_target(f"{url}2").put("other/log/7", b"x")
    assert target.list_folders() == ["t", "t-2"]
    assert [target.has_objects(one) for one in ("t/log", "t/lo", "t")] == [True, False, False]
    every = ["t/log/1", "t/log/2-x", "t/log/3"]
    for after in ("", "a", "t/log/", "t/log/1", "t/log/2", "t/log/3", "t/log/9", "u"):
        assert names(target, "t/log", after) == [name for name in every if name > after], after


def test_delete_removes_only_the_named_objects(target: Target) -> None:
    for name in ("t/log/1", "t/log/10", "t/log/2"):
        target.put(name, b"x")
    target.delete(["t/log/1", "t/log/absent", "t/log/2"])
    assert names(target, "t/log") == ["t/log/10"]


@pytest.mark.parametrize("count", [16, pytest.param(2_100, marks=pytest.mark.soak)])
def test_many_objects_from_many_threads(target: Target, count: int) -> None:
    """S3 lists and deletes at most 1,000 objects in one request."""
    every = [f"t/log/{number:05d}" for number in range(count)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(target.put, every, map(str.encode, every)))
        assert list(pool.map(target.get, every[:16])) == [name.encode() for name in every[:16]]
    assert names(target, "t/log") == every
    assert names(target, "t/log", every[4]) == every[5:]
    target.delete(every[:-1])
    assert names(target, "t/log") == every[-1:]


@with_s3
def test_a_backup_can_be_at_the_top_of_a_bucket(s3: SeaweedFS) -> None:
    target = open_target(s3.url(""))
    target.put("top/log/1", b"x")
    assert "top" in target.list_folders()
    assert (target.url, names(target, "top/log")) == (f"s3://{seaweedfs.BUCKET}", ["top/log/1"])


@with_s3
def test_a_missing_bucket_is_not_an_empty_backup(s3: SeaweedFS) -> None:
    target = open_target("s3://absent/prefix")
    for request in (target.list_folders, lambda: target.get("t/log/1")):
        with pytest.raises(BackupError, match=r"s3://absent/prefix/.*the bucket does not exist"):
            request()


@with_s3
@pytest.mark.parametrize(
    ("variable", "cause"),
    [
        ("AWS_ACCESS_KEY_ID", "does not know the access key"),
        ("AWS_SECRET_ACCESS_KEY", "rejected the signature"),
    ],
)
def test_wrong_credentials_are_named_and_looked_up_again(
    s3: SeaweedFS, variable: str, cause: str
) -> None:
    target = open_target(s3.url("credentials"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(variable, "mistyped")
        with pytest.raises(BackupError, match=f"{cause}: check {variable}"):
            target.put("t/log/1", b"x")
    target.put("t/log/1", b"x")


@with_s3
def test_a_reader_can_restore_but_not_change_a_backup(
    s3: SeaweedFS, monkeypatch: pytest.MonkeyPatch
) -> None:
    open_target(s3.url("read")).put("t/log/1", b"x")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", seaweedfs.READER_ACCESS_KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", seaweedfs.READER_SECRET_KEY)
    target = open_target(s3.url("read"))
    for request in (lambda: target.put("t/log/1", b"y"), lambda: target.delete(["t/log/1"])):
        with pytest.raises(BackupError, match="read/t/log/1: access is denied"):
            request()
    assert (names(target, "t/log"), target.get("t/log/1")) == (["t/log/1"], b"x")


@with_s3
def test_the_test_server_uses_only_loopback(s3: SeaweedFS) -> None:
    connections = psutil.Process(s3.pid).net_connections("inet")
    assert {end.ip for one in connections for end in (one.laddr, one.raddr) if end} == {"127.0.0.1"}
