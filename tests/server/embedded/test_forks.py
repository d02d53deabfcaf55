"""A forked child of the host, such as a `multiprocessing` worker, holds nothing of a member's."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy import Server
from tests.server.embedded.helpers import ROOT, get, run_python

pytestmark = pytest.mark.slow

#: The child stalls before etcdpy's own fork handler, so it keeps all inherited descriptors.
_SLOW_CHILD = """
import os, warnings
warnings.filterwarnings("ignore", ".*fork", DeprecationWarning)
reading, writing = os.pipe()
os.register_at_fork(after_in_child=lambda: (os.close(writing), os.read(reading, 1), os._exit(0)))
import etcdpy
with etcdpy.Cluster(1, unsafe_no_fsync=True) as cluster:
    os.fork()
    cluster.servers[0].stop()
    cluster.servers[0].start()
"""

_EXITING_CHILD = """
import faulthandler, os, sys, warnings
warnings.filterwarnings("ignore", ".*fork", DeprecationWarning)
from etcdpy.testing import EtcdCluster
with EtcdCluster(1, tls=True) as cluster:
    if not (child := os.fork()):
        faulthandler.dump_traceback_later(30, exit=True)
        cluster.connect().put("a", "1")
        assert cluster.members[0].join()
        cluster.members[0].stop()
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0
    assert cluster.connect().get("a")
    assert cluster.members[0].data_dir.exists()
"""

_ORPHAN = """
import os, sys
import etcdpy
from tests.server.embedded.helpers import put
with etcdpy.Server(data_dir=sys.argv[1]) as server:
    put(server, "a")
    if not os.fork():
        print(server.client_url, flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize(
    "code",
    [
        pytest.param(_SLOW_CHILD, id="a member restarts while a child lives"),
        pytest.param(_EXITING_CHILD, id="a child leaves the block", marks=pytest.mark.soak),
    ],
)
def test_a_fork_does_not_disturb_the_parent(code: str, tmp_path: Path) -> None:
    done = run_python(code, TMPDIR=str(tmp_path))
    assert (done.returncode, done.stderr) == (0, "")
    assert not list(tmp_path.iterdir())


def test_a_killed_host_can_restart_while_its_child_lives(tmp_path: Path) -> None:
    command = [sys.executable, "-W", "ignore", "-c", _ORPHAN, str(tmp_path)]
    with subprocess.Popen(
        command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as host:
        assert host.stdout is not None
        url = host.stdout.readline().strip()
        os.kill(host.pid, signal.SIGKILL)
        host.wait()
        with Server(data_dir=tmp_path, listen_client_urls=url) as server:
            assert get(server, "a") == "1"
