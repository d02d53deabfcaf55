"""The hint for a write that is rejected for lack of space."""

import subprocess

from etcdpy.testing import Etcd
from tests.harness import commands


def test_the_hint_points_to_the_cluster_status_and_keeps_defrag_for_etcd() -> None:
    etcdctl = [*commands.ETCDCTL]
    with Etcd(quota_backend_bytes=100_000) as etcd:
        command = [*etcdctl, "--endpoints", etcd.client_url, "--command-timeout=30s", "put", "a"]
        ended = subprocess.run(command, input=b"x" * 200_000, capture_output=True, check=False)
    errors = ended.stderr.decode()
    assert "a quota or a disk is full: run `etcdctl cluster status`" in errors
    assert "If the server is etcd, free space with `compaction REVISION` and `defrag`" in errors
    assert errors.endswith("Error: etcdserver: mvcc: database space exceeded\n")
