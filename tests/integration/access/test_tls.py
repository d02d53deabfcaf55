"""TLS clusters whose certificates are rotated under load, or generated automatically.

Source: spec/v2/tls.md sections 4 and 5.
"""

import mmap
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.harness.secure import UNANSWERED, Files, SecureCluster, SecureMember

pytestmark = pytest.mark.slow


class Writer(threading.Thread):
    """Writes to one member repeatedly, each time on a new connection."""

    def __init__(self, member: SecureMember) -> None:
        super().__init__(daemon=True)
        self._member = member
        self._is_over = threading.Event()
        self.done = 0
        self.failures: list[str] = []

    def run(self) -> None:
        while not self._is_over.is_set():
            try:
                with self._member.connect() as connection:
                    for _ in range(5):
                        path = f"/v2/keys/{self._member.name}"
                        response = connection.request("PUT", path, {"value": str(self.done)})
                        assert response.status in (200, 201), response
                        self.done += 1
            except (*UNANSWERED, AssertionError) as error:
                self.failures.append(repr(error))

    def finish(self) -> None:
        self._is_over.set()
        self.join()


def test_certificates_and_authority_are_renewed_under_load_without_one_failed_request(
    tmp_path: Path,
) -> None:
    files = Files.make(tmp_path / "files")
    options = [*files.flags(), *files.flags("peer-")]
    # The test client keeps its certificate, and trusts any server.
    trusted = client_context(None, files.client)
    with SecureCluster(Kind.ETCDPY, tmp_path, 3, *options, tls=trusted).start() as cluster:
        writers = [Writer(member) for member in cluster.members]
        for writer in writers:
            writer.start()
        wait_until(lambda: all(w.done > 20 for w in writers), DEADLINE_S, "writes")
        files.renew()
        counts = [writer.done for writer in writers]
        wait_until(
            lambda: all(w.done > n + 50 for w, n in zip(writers, counts, strict=True)),
            DEADLINE_S,
            "writes with other certificates",
        )
        for writer in writers:
            writer.finish()
        assert [writer.failures for writer in writers] == [[], [], []]
        # A restarted member presents its new certificate, and accepts those of its peers.
        cluster.members[0].kill()
        cluster.members[0].start()
        assert cluster.members[1].request("PUT", "/v2/keys/end", {"value": "1"}).status == 201
        cluster.wait_agreed("/end", "1")


def test_members_generate_their_own_certificates(tmp_path: Path) -> None:
    options = ["--auto-tls", "--peer-auto-tls"]
    unverified = client_context(None)
    with SecureCluster(Kind.ETCDPY, tmp_path, 3, *options, tls=unverified).start() as cluster:
        assert cluster.members[0].request("PUT", "/v2/keys/a", {"value": "1"}).status == 201
        cluster.wait_agreed("/a", "1")


@pytest.mark.parametrize("scheme", ["unix", "unixs"])
def test_members_connect_over_unix_sockets(tmp_path: Path, scheme: str) -> None:
    files = Files.make(tmp_path / "files")
    peer_flags = files.flags("peer-") if scheme == "unixs" else []
    cluster = SecureCluster(
        Kind.ETCDPY, tmp_path, 3, *files.flags(), *peer_flags, tls=files.context()
    )
    # One working directory for all, since that is where the sockets are.
    for member in cluster.members:
        member.directory = tmp_path
    peers = [f"m{n}={scheme}://localhost:{n + 1}" for n in range(3)]
    for member, peer in zip(cluster.members, peers, strict=True):
        member.peers = peers
        url = peer.partition("=")[2]
        member.options = (
            *member.options,
            f"--listen-peer-urls={url}",
            f"--initial-advertise-peer-urls={url}",
        )
    with cluster.start():
        assert cluster.members[0].request("PUT", "/v2/keys/a", {"value": "1"}).status == 201
        cluster.wait_agreed("/a", "1")
        assert {f"localhost:{n}" for n in (1, 2, 3)} <= {path.name for path in tmp_path.iterdir()}


@pytest.mark.heavy
@pytest.mark.skipif(not Path("/proc/self/statm").exists(), reason="needs /proc")
def test_an_idle_connection_keeps_little_memory_after_a_large_request(tmp_path: Path) -> None:
    def resident_bytes_after(connection_count: int) -> int:
        for _ in range(connection_count):
            connection = stack.enter_context(member.connect())
            assert connection.request("GET", "/v2/keys/large").status == 200
            # The comparison fails, so that the store does not grow.
            path = "/v2/keys/missing?prevExist=true"
            assert connection.request("PUT", path, value).status == 404
        return int(Path(f"/proc/{member.pid}/statm").read_text().split()[1]) * mmap.PAGESIZE

    files = Files.make(tmp_path / "files")
    value = {"value": "v" * 1_000_000}
    member = SecureMember(Kind.ETCDPY, tmp_path, *files.flags(), tls=files.context())
    with member.start(), ExitStack() as stack:
        assert member.request("PUT", "/v2/keys/large", value).status == 201
        before_bytes = resident_bytes_after(50)  # these fill the cache of the newest log entries
        assert (resident_bytes_after(100) - before_bytes) / 100 < 300_000
