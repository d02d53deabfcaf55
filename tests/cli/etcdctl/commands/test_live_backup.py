"""The v2 `etcdctl backup` copies a running member, as kubespray does before an upgrade."""

import os
import shutil
import subprocess
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from threading import Event

import pytest

from etcdpy.cli.etcdctl.commands.storage import data_dir
from etcdpy.cli.etcdctl.commands.storage.frozen_files import FrozenFiles
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.layout import FORMAT_NAME
from etcdpy.store.disk.files import OsFiles
from tests.harness import commands
from tests.harness.cluster import request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

pytestmark = pytest.mark.slow

CHURN = ("--snapshot-count=20", "--max-snapshots=2", "--max-wals=1")


def put(member: Member, number: int) -> int:
    """Write a key and return the revision."""
    pair = {"key": f"{number:05}".encode(), "value": b"v" * 2000}
    body = {name: b64encode(value).decode() for name, value in pair.items()}
    response = request_json(member.client_url, "POST", "/v3/kv/put", body)
    return int(response.json()["header"]["revision"])


def count_keys(copy: Path) -> int:
    """Start a member on a copy, check that it has a key for each revision, and count them."""
    with Member(Kind.ETCDPY, Path(f"{copy}.run"), "--force-new-cluster", data_dir=copy) as member:
        body = {"key": "AA==", "range_end": "AA=="}
        found = request_json(member.start().client_url, "POST", "/v3/kv/range", body).json()
    last_revision = max(int(pair["mod_revision"]) for pair in found["kvs"])
    assert len(found["kvs"]) == last_revision - 1
    return len(found["kvs"])


def test_a_copy_made_under_load_has_every_earlier_write(tmp_path: Path) -> None:
    stop = Event()
    revisions = [1]
    copies = {}

    def write() -> None:
        while not stop.is_set():
            revisions.append(put(member, len(revisions)))

    with Member(Kind.ETCDPY, tmp_path, *CHURN) as member, ThreadPoolExecutor() as pool:
        member.start()
        writer = pool.submit(write)
        try:
            wait_until(lambda: len(revisions) > 60, DEADLINE_S, "some snapshots")
            for copy in (tmp_path / "first", tmp_path / "second"):
                copy.mkdir()  # as kubespray does
                copies[copy] = revisions[-1] - 1
                args = ["backup", "--data-dir", str(member.data_dir), "--backup-dir", str(copy)]
                command = [*commands.ETCDCTL, *args]
                subprocess.run(command, env={**os.environ, "ETCDCTL_API": "2"}, check=True)
        finally:
            stop.set()
        writer.result()
    for copy, count_min in copies.items():
        assert count_keys(copy) >= count_min


def test_files_that_are_removed_or_grow_during_the_copy_do_not_change_it(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member, FrozenFiles() as files:
        member.options = CHURN
        member.start()
        for number in range(50):
            put(member, number)
        source = DataDir.open(files, str(member.data_dir), is_read_only=True)
        wait_until(lambda: files.freeze(source), DEADLINE_S, "a moment without a snapshot")
        for number in range(50, 150):
            put(member, number)
        member.stop()
        shutil.rmtree(member.data_dir)
        data_dir.copy_store(source, str(tmp_path / "copy"), "", OsFiles())
        source.close()
    assert count_keys(tmp_path / "copy") == 50


def test_a_format_file_of_an_earlier_release_is_no_change(tmp_path: Path) -> None:
    """It has no checksum, so it differs from the one that this release would write."""
    with Member(Kind.ETCDPY, tmp_path) as member, FrozenFiles() as files:
        path = member.start().data_dir / FORMAT_NAME
        path.write_text(path.read_text().rpartition(",")[0] + "}\n")
        with closing(DataDir.open(files, str(member.data_dir), is_read_only=True)) as source:
            wait_until(lambda: files.freeze(source), DEADLINE_S, "a moment without a snapshot")
