"""A user's project outside the checkout, and how to run it with an installed etcdpy."""

import subprocess
from pathlib import Path

from tests.harness import macos
from tests.harness.deadlines import scaled

DEADLINE_S = scaled(120)

TEST = """
def test_lock(etcd):
    with etcd.client.lock("job", ttl=5):
        etcd.client.put("/a", "1")
"""
SCRIPT = """
import etcdpy

with etcdpy.Server() as server, etcdpy.Client(server.client_url) as client:
    client.put("/config/x", "1")
    assert client.get("/config/x").value == b"1"
    assert client.get("/missing") is None

print(etcdpy.__file__)
"""
#: The other parts that depend on the operating system.
MORE_TESTS = """
import asyncio, os, resource, socket, sys
import etcdpy, pytest

def test_linux_is_hidden():
    assert sys.platform == "darwin" and not os.path.exists("/proc/self")
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == (256, resource.RLIM_INFINITY)

def test_faults(etcd_cluster):
    leader = etcd_cluster.leader
    etcd_cluster.kill(leader)
    etcd_cluster.restart(leader)
    etcd_cluster.partition(etcd_cluster.members[0])
    etcd_cluster.heal()
    assert etcd_cluster.client.get("/missing") is None

def test_time(etcd):
    etcd.client.put("/a", "1", lease=etcd.client.lease(60, keep_alive=False))
    etcd.advance(100)
    assert etcd.client.get("/a") is None

def test_asyncio_and_lasting_data(tmp_path):
    async def write():
        async with etcdpy.Server(data_dir=tmp_path / "data") as server:
            async with etcdpy.AsyncClient(server.client_url) as client:
                async with client.watch("/a") as watch:
                    await client.put("/a", "1")
                    await anext(watch)

    asyncio.run(write())
    with etcdpy.Server(data_dir=tmp_path / "data") as server:
        with etcdpy.Client(server.client_url) as client:
            assert client.get("/a").value == b"1"

def test_a_refused_connection():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        with etcdpy.Client(f"http://127.0.0.1:{reserved.getsockname()[1]}", timeout=1) as client:
            with pytest.raises(etcdpy.Error, match="refused"):
                client.get("/a")
"""


def run_examples(programs: Path, project: Path, *, is_macos: bool) -> None:
    """Create `project`, and run its script and its tests with the Python in `programs`."""
    project.mkdir()
    (project / "script.py").write_text(SCRIPT)
    (project / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    (project / "test_lock.py").write_text(TEST)
    environment = {"TMPDIR": str(project)}
    if is_macos:
        (project / "test_more.py").write_text(MORE_TESTS)
        environment |= macos.environment(project / "site")

    def run(*arguments: str) -> str:
        done = subprocess.run(
            [programs / "python", *arguments],
            env=environment,
            cwd=project,
            capture_output=True,
            text=True,
            check=False,
            timeout=DEADLINE_S,
        )
        assert (done.returncode, done.stderr) == (0, ""), done.stdout + done.stderr
        return done.stdout

    assert Path(run("-W", "error", "script.py").strip()).is_relative_to(programs.parent)
    run("-m", "pytest", "-q")
