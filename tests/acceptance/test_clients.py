"""Third-party v3 clients get the same result for each call from etcdpy and from the real etcd.

They run against one member that is killed and restarted, and against three that lose their leader.
"""

import json
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.acceptance.environment import node_with, plain_environment, python_with
from tests.harness import go
from tests.harness.cluster import Cluster
from tests.harness.process import ROOT, Kind

pytestmark = [pytest.mark.acceptance, pytest.mark.timeout(900)]

Command = Sequence[str]
SCRIPTS = Path(__file__).parent / "clients"


def script(python: Path, name: str) -> Command:
    """Return the command that runs one of the Python scripts."""
    return [str(python), "-m", f"tests.acceptance.clients.{name}"]


def python_etcd3(directory: Path) -> Command:
    """Pin old dependencies: protobuf 4 rejects its messages, and tenacity 7 breaks its locks."""
    python = python_with(directory, "etcd3==0.12.0", "protobuf<3.21", "tenacity<7")
    return script(python, "etcd3_calls")


def aetcd(directory: Path) -> Command:
    return script(python_with(directory, "aetcd==1.0.0"), "aetcd_calls")


def etcd_client_py(directory: Path) -> Command:
    return script(python_with(directory, "etcd-client-py==0.5.1"), "etcd_client_calls")


def etcd3gw(directory: Path) -> Command:
    return script(python_with(directory, "etcd3gw==2.8.0"), "etcd3gw_calls")


def node_etcd3(directory: Path) -> Command:
    directory.mkdir()
    node = node_with(directory, "etcd3@1.1.2")
    return [node, str(shutil.copy(SCRIPTS / "etcd3.js", directory))]


def clientv3(directory: Path) -> Command:
    if not go.has_client():
        pytest.skip(go.MISSING)
    return [str(go.build(SCRIPTS / "clientv3.go", directory))]


#: By test ID: a function that installs the client and returns the script's command.
CLIENTS: dict[str, Callable[[Path], Command]] = {
    "python-etcd3": python_etcd3,
    "aetcd": aetcd,
    "etcd-client-py": etcd_client_py,
    "etcd3gw": etcd3gw,
    "node's etcd3": node_etcd3,
    "Go's clientv3": clientv3,
}


@pytest.fixture(scope="module", params=CLIENTS)
def command(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Command:
    """The client under test, installed once for all sizes of a cluster."""
    return CLIENTS[request.param](tmp_path_factory.mktemp("client") / "installed")


def outcome(command: Command, kind: Kind, size: int, directory: Path) -> list[Any]:
    """Run the script on a new cluster, and return the result of each call."""
    with Cluster(kind, directory / kind, size) as cluster:
        leader = cluster.start().leader()
        urls = [
            leader.client_url,
            *(url for url in cluster.client_urls if url != leader.client_url),
        ]
        log = directory / f"{kind}.stderr"
        with (
            log.open("wb") as stderr,
            subprocess.Popen(
                [*command, *urls],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
                text=True,
                env=plain_environment(PYTHONPATH=str(ROOT)),
            ) as process,
        ):
            assert process.stdin is not None
            assert process.stdout is not None
            results = []
            for line in process.stdout:
                report = json.loads(line)
                if isinstance(report, list):
                    results.append(report)
                    continue
                if report["order"] == "kill":
                    leader.kill()
                if report["order"] == "start" or size == 1:
                    cluster.restart()
                print("done", file=process.stdin, flush=True)
    assert process.returncode == 0, f"{kind}: {results[-3:]}\n{log.read_text()[-3000:]}"
    return results


@pytest.mark.skipif(not Kind.ETCD.is_present(), reason="needs etcd: apt-get install etcd-server")
@pytest.mark.parametrize("size", [1, 3])
def test_every_call_has_the_same_result(command: Command, size: int, tmp_path: Path) -> None:
    ours, theirs = (outcome(command, kind, size, tmp_path) for kind in Kind)
    assert theirs[-1][0] == "end"
    assert ours == theirs
