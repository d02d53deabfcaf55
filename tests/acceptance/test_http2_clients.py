"""General HTTP/2 clients send overlapping PUTs to the v2 API, on one connection from 200 ms away.

At that distance, requests begin while the server's flow control frames are under way.

On a busy machine, a fault of httpx sometimes fails the case `httpx-burst` with
`LocalProtocolError`. A request that waits for its window reads the socket again, even if another
request has meanwhile read its WINDOW_UPDATE (https://github.com/pydantic/httpx2/issues/1133).
"""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.acceptance.environment import plain_environment, python_with
from tests.harness import go
from tests.harness.deadlines import scaled
from tests.harness.distant_link import DistantLink
from tests.harness.http2 import FORM
from tests.harness.process import Kind
from tests.harness.releases import unpack_release
from tests.harness.secure import Files, SecureMember

pytestmark = pytest.mark.acceptance

SOURCES = Path(__file__).with_name("http2_clients")
ROUND_TRIP_S = 0.2
RUN_DEADLINE_S = scaled(90)


class Load(NamedTuple):
    put_count: int
    value_bytes: int
    gap_ms: int  # between the starts; curl and nghttp start all at once


LOADS = {
    "20kB": Load(40, 20_000, 25),
    "100kB": Load(40, 100_000, 25),
    "burst": Load(40, 1_000_000, 0),  # more than a connection receives at a time
    "crowd": Load(500, 100_000, 0),  # enough to be throttled, but it fits the queue of writes
}


class Run(NamedTuple):
    base: Path  # for installations
    url: str
    ca: Path
    form: Path
    load: Load

    @property
    def arguments(self) -> list[object]:
        return [self.url, self.ca, self.form, self.load.put_count, self.load.gap_ms]


def find_program(name: str, package: str) -> str:
    return shutil.which(name) or pytest.skip(f"needs {name}: apt-get install {package}")


@cache
def install_httpx(base: Path) -> Path:
    return python_with(base / "httpx", "httpx[http2]==0.28.1")


@cache
def build_go(base: Path) -> Path:
    find_program("go", "golang-go")
    return go.build(SOURCES / "puts.go", base / "go-puts")


@cache
def build_java(base: Path) -> list[object]:
    compiler = Path(find_program("javac", "default-jdk-headless")).resolve()
    subprocess.run([compiler, "-d", base / "java", SOURCES / "Puts.java"], check=True)
    return [compiler.with_name("java"), "-cp", base / "java", "Puts"]


def curl(run: Run) -> list[object]:
    words = [find_program("curl", "curl"), "-fsS", "--http2", "--parallel", "--cacert", run.ca]
    return [*words, "-XPUT", "--data-binary", f"@{run.form}", *[run.url] * run.load.put_count]


def nghttp(run: Run) -> list[object]:
    words = [find_program("nghttp", "nghttp2-client"), "-m", run.load.put_count, "-d", run.form]
    return [*words, "-H", ":method: PUT", "-H", f"content-type: {FORM['content-type']}", run.url]


CLIENTS: dict[str, Callable[[Run], list[object]]] = {
    "java": lambda run: [*build_java(run.base), *run.arguments],
    "curl": curl,
    "nghttp": nghttp,
    "node": lambda run: [find_program("node", "nodejs"), SOURCES / "puts.js", *run.arguments],
    "httpx": lambda run: [install_httpx(run.base), SOURCES / "puts.py", *run.arguments],
    "go": lambda run: [build_go(run.base), *run.arguments],
}


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    return Files.make(tmp_path_factory.mktemp("files"))


@pytest.fixture
def member(files: Files, tmp_path: Path) -> Iterator[SecureMember]:
    with SecureMember(Kind.ETCDPY, tmp_path, *files.server.flags(), tls=files.context()) as member:
        if release := os.environ.get("ETCDPY_RELEASE"):
            member.sources = unpack_release(release)
        yield member.start()


@pytest.mark.parametrize("load", LOADS.values(), ids=LOADS)
@pytest.mark.parametrize("client", CLIENTS)
def test_overlapping_puts_are_all_stored(
    client: str,
    load: Load,
    member: SecureMember,
    files: Files,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    form = member.directory / "form"
    value = "v" * load.value_bytes
    form.write_text(f"value={value}")
    first = member.request("PUT", "/v2/keys/k?value=").json()["node"]
    with DistantLink(member.client_port, ROUND_TRIP_S) as link:
        url = f"https://127.0.0.1:{link.port}/v2/keys/k?noValueOnSuccess=true"
        run = Run(tmp_path_factory.getbasetemp(), url, files.authority.path, form, load)
        done = subprocess.run(
            list(map(str, CLIENTS[client](run))),
            capture_output=True,
            text=True,
            check=False,
            timeout=RUN_DEADLINE_S,
            env=plain_environment(),
        )
    assert done.returncode == 0, done.stderr[-2000:]
    last = member.request("GET", "/v2/keys/k").json()["node"]
    assert last["modifiedIndex"] - first["modifiedIndex"] == load.put_count
    assert (last["value"] == value, link.connection_count) == (True, 1)
