"""A process that waits to join has no v3 API yet, and `etcdctl` says what it waits for."""

import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.cli.etcdctl.client.diagnostics import find_condition
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.in_process import run
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import wait_until

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]


def test_the_condition_replaces_the_guess_that_it_is_not_etcd(tmp_path: Path) -> None:
    url, peer, absent = (f"http://127.0.0.1:{free_port()}" for _ in range(3))
    flags = [f"--data-dir={tmp_path / 'data'}", "--cluster-size=3", f"--join={absent}"]
    flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    flags += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    with subprocess.Popen([sys.executable, "-m", "etcdpy", *flags]) as process:
        try:
            wait_until(
                lambda: "waits to join" in find_condition(url, None, has_tls=False),
                DEADLINE_S,
                "the wait",
            )
            code, _, err = run(["top", "--count=1"], {"ETCDCTL_ENDPOINTS": url}, b"", "/")
        finally:
            process.kill()
    assert (code, b"does not provide" in err, b"waits to join" in err) == (2, False, True), err
