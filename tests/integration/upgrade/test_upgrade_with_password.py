"""A cluster with root's password is upgraded and rolled back, and its clients see no error."""

import ssl
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest

from etcdpy import Client
from tests.harness.auth_requests import FAST_HASHES, basic
from tests.harness.client import Connection
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.upgrades import restart_with

pytestmark = pytest.mark.slow

MACHINES = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
#: Each client makes this many requests before every restart.
STEP_COUNT = 10
PAUSE_S = 0.01
#: A starved machine must not start an election, which could fail a request in any release.
ELECTION_TIMEOUT_MS = 5000


class FolderMember(Member):
    """The member of a folder from `etcdpy init`."""

    def __init__(self, folder: Path, client_port: int) -> None:
        super().__init__(Kind.ETCDPY, folder.parent.parent, name=folder.name)
        self.folder = folder
        self.client_port = client_port

    @property
    def client_url(self) -> str:
        return f"https://{self.name}:{self.client_port}"

    def arguments(self) -> list[str]:
        return [sys.executable, "-P", "-m", "etcdpy", "run", str(self.folder)]

    def connect(self, *, deadline_s: float = DEADLINE_S) -> Connection:
        tls = ssl.create_default_context(cafile=self.folder / "ca.pem")
        return Connection(self.client_url, deadline_s, tls)


class Load:
    """One client of each API. The v2 client is behind a balancer that drains a stopping member."""

    def __init__(self, members: Sequence[Member], password: str, ca_file: Path | None) -> None:
        self.members = members
        self._login = {"Authorization": basic(f"root:{password}")}
        urls = [member.client_url for member in members]
        self._client = Client(
            urls, user="root", password=password, ca_file=ca_file, timeout=DEADLINE_S
        )
        self._serving = list(members)
        self._lock = threading.Lock()
        self._is_over = threading.Event()
        self._written = {"v2": 0, "v3": 0}
        self._runs: list[Future[None]] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the clients. Afterwards, raise their first error and check all their writes."""
        with self._client, ThreadPoolExecutor() as pool:
            self._runs = [
                pool.submit(self._repeat, "v2", self._step_v2),
                pool.submit(self._repeat, "v3", self._step_v3),
            ]
            try:
                yield
                self._await_progress()
            finally:
                self._is_over.set()
            for run in self._runs:
                run.result()
            assert len(list(self._client.get_prefix("load/"))) == self._written["v3"]
            for member in self.members:
                listed = self._request(member, "GET", "?quorum=true")
                assert len(listed["nodes"]) == self._written["v2"]

    def restart(self, member: Member, sources: Path) -> None:
        self._await_progress()
        with self._lock:
            self._serving.remove(member)
        restart_with(sources, member)
        with self._lock:
            self._serving.append(member)

    def _await_progress(self) -> None:
        goal = {api: written + STEP_COUNT for api, written in self._written.items()}

        def has_progressed() -> bool:
            for run in self._runs:
                if run.done():
                    run.result()
            return all(self._written[api] >= goal[api] for api in goal)

        wait_until(has_progressed, DEADLINE_S, "both clients make progress")

    def _repeat(self, api: str, step: Callable[[int], None]) -> None:
        for number in count(1):
            step(number)
            self._written[api] = number
            if self._is_over.wait(PAUSE_S):
                return

    def _step_v2(self, number: int) -> None:
        with self._lock:
            member = self._serving[number % len(self._serving)]
            self._request(member, "PUT", f"/{number}?value={number}")
            assert self._request(member, "GET", f"/{number}")["value"] == str(number)

    def _request(self, member: Member, method: str, suffix: str) -> dict:
        with member.connect() as connection:
            response = connection.request(method, f"/v2/keys/load{suffix}", None, self._login)
        assert response.status in (200, 201), (member.name, response.body)
        return response.json()["node"]

    def _step_v3(self, number: int) -> None:
        self._client.put(f"load/{number}", str(number))
        assert self._client.get(f"load/{number}").value == b"%d" % number


def upgrade_and_roll_back(load: Load) -> None:
    with load.running():
        for sources in (ROOT, unpack_release(PREVIOUS)):
            for member in load.members:
                load.restart(member, sources)
    for member in load.members:
        assert "Traceback" not in member.log_path.read_text()


def test_a_static_cluster_with_only_a_password_file(tmp_path: Path) -> None:
    path = tmp_path / "root-password"
    path.write_text("hunter2")
    options = (f"--root-password-file={path}", f"--election-timeout={ELECTION_TIMEOUT_MS}")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options, *FAST_HASHES, steady=False) as cluster:
        for member in cluster.members:
            member.sources = unpack_release(PREVIOUS)
        cluster.start()
        upgrade_and_roll_back(Load(cluster.members, path.read_text(), None))


@pytest.mark.heavy
def test_a_cluster_from_init(tmp_path: Path) -> None:
    folder = tmp_path / "prod"
    ports = {default: free_port() for default in (2379, 2380, 2381)}
    members = [FolderMember(folder / machine, ports[2379]) for machine in MACHINES]
    for member in members:
        member.sources = unpack_release(PREVIOUS)
    command = [sys.executable, "-P", "-m", "etcdpy", "init", folder, *MACHINES]
    subprocess.run(command, env=members[0].environment(), check=True, capture_output=True)
    with ExitStack() as stack:
        for member in members:
            adapt_settings(member.folder / "etcdpy.env", ports)
            stack.callback(member.kill)
            member.launch()
        for member in members:
            member.wait_ready()
        password = (folder / "root-password").read_text().strip()
        upgrade_and_roll_back(Load(members, password, folder / "ca.pem"))


def adapt_settings(path: Path, ports: dict[int, int]) -> None:
    """Move a member to free ports, and make it fit for a busy machine."""
    settings = path.read_text()
    for default, port in ports.items():
        settings = settings.replace(f":{default}", f":{port}")
    path.write_text(f"{settings}ETCD_BCRYPT_COST=4\nETCD_ELECTION_TIMEOUT={ELECTION_TIMEOUT_MS}\n")
