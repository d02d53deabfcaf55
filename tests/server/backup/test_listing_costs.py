"""A caller that needs a few names must not read all pages of a listing from S3."""

import asyncio
from collections import Counter
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

from etcdpy.server.backup import access
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.s3 import S3Target
from etcdpy.server.restore.continuous import listing
from etcdpy.server.restore.continuous.verification import verify_backup
from tests.harness.deadlines import DEADLINE_S
from tests.server.backup.scripted_s3 import (
    COMPLETE,
    MODIFIED,
    Request,
    Response,
    serving,
    truncated,
)
from tests.server.restore.continuous.backups import FIRST, Source, at_index, damage, restored_index

PAGE_NAMES = 4


class Bucket:
    """Serves the files in a directory, and discards writes. It lists those in `late` last."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.late: list[Path] = []
        self.page_counts = Counter[str]()  # by folder

    def respond(self, request: Request) -> Response:
        url = urlsplit(request.path)
        if request.method != "GET":
            return Response()
        if not url.query:
            return Response(body=(self.root / url.path.removeprefix("/bucket/")).read_bytes())
        query = {name: value for name, (value,) in parse_qs(url.query).items()}
        folder = self.root / query["prefix"]
        after = f"{self.root}/{query.get('start-after', '')}"
        self.page_counts[folder.name] += 1
        paths = sorted(folder.glob("*"), key=lambda path: (path in self.late, path))
        # A token is a place in the whole folder.
        first = int(query.get("continuation-token", sum(str(path) <= after for path in paths)))
        end = first + PAGE_NAMES
        body = truncated(str(end)) if end < len(paths) else COMPLETE
        for path in paths[first:end]:
            key = path.relative_to(self.root)
            size = path.stat().st_size
            if path.is_dir():
                body += f"<CommonPrefixes><Prefix>{key}/</Prefix></CommonPrefixes>"
            else:
                body += f"<Contents><Key>{key}</Key><Size>{size}</Size>{MODIFIED}</Contents>"
        return Response(body=f"<ListBucketResult>{body}</ListBucketResult>")


@pytest.fixture
def bucket(tmp_path, monkeypatch):
    monkeypatch.setattr(listing, "RUN_SEGMENTS_MAX", 2)
    bucket = Bucket(tmp_path)
    with serving() as server:
        server.respond = bucket.respond
        yield bucket


def ship(source, count):
    for _ in range(count):
        source.put(b"key", b"%d" % len(source.entries))
        source.ship()


def test_the_access_check_reads_one_page_of_chunks(bucket, monkeypatch):
    source = Source(bucket.root / "p")
    target = S3Target("bucket", "p")
    assert not target.has_objects(f"{FIRST}/chunks")
    bucket.page_counts.clear()
    for number in range(3 * PAGE_NAMES):
        source.put_file("file", b"%d" % number)
    monkeypatch.setattr(access, "RETRY_S", 0.001)

    async def run():
        check = access.AccessCheck(Archive(target, None), lambda: FIRST, prunes=False)
        check.start()
        async with asyncio.timeout(DEADLINE_S):
            while check.is_accessible is None:  # noqa: ASYNC110
                await asyncio.sleep(0.001)
        check.stop()
        return check.is_accessible

    assert asyncio.run(run())
    assert bucket.page_counts["chunks"] == 1


def test_verification_does_not_list_the_rest_of_the_log_for_each_checkpoint(bucket):
    source = Source(bucket.root / "p")
    checkpoint_count = 8
    for _ in range(checkpoint_count):
        ship(source, PAGE_NAMES)
        source.checkpoint()
    assert verify_backup("s3://bucket/p", None, print).problems == []
    # The whole log is listed twice, and each replay reads its own page and the next.
    assert bucket.page_counts["log"] <= 4 * checkpoint_count


@pytest.mark.parametrize("is_replacement", [False, True])
def test_a_replay_finds_a_segment_that_is_listed_last(bucket, is_replacement):
    source = Source(bucket.root / "p")
    ship(source, 1)
    source.checkpoint()
    ship(source, 4 * PAGE_NAMES)
    bucket.late = [source.ship(3, 3)]
    if is_replacement:
        damage(bucket.late[0])
        bucket.late = [source.ship(2, 3)]
    source.archive = Archive(S3Target("bucket", "p"), None)
    assert restored_index(source, at_index(4)) == 4
