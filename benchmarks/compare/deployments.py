"""Runs cases on one version of etcdpy: a cluster of three, and proxies that start when needed.

All requests go to the first member. Leadership is moved to it or away from it, as a case requires.
"""

import contextlib
import json
import re
import socket
import tempfile
from base64 import b64encode
from dataclasses import asdict
from http.client import HTTPException
from pathlib import Path
from typing import Any

from benchmarks.compare.cases import IDENTITIES_MAX, LIMIT_BYTES, Case, Setup
from benchmarks.compare.clients import Client
from benchmarks.compare.verdicts import RUN_MAX_S, Run
from etcdpy.base.system import cgroups
from tests.harness.client import Connection, NotSentError
from tests.harness.process import READY_DEADLINE_S, Kind, Member, ServerError, wait_until
from tests.harness.secure import Files

#: The Go clients have the same.
PASSWORD = "password"
USERS = [f"user{n}" for n in range(IDENTITIES_MAX)]
PREPARE_DEADLINE_S = 60.0
_SHOW_LIMIT = f'mount -t tmpfs tmpfs "$0" && echo {LIMIT_BYTES} >"$0/memory.max" && exec "$@"'


def limited() -> list[str]:
    """Return the words that make the command after them find a limit in its cgroup's files.

    They mount the file in a private namespace, which needs no root. The kernel does not enforce
    this limit, so a peak above it counts as an error.
    """
    top = next(cgroups.directories("memory", Path("/")), None)
    if top is None:
        raise ServerError("a memory limit needs a mounted cgroup hierarchy")
    return ["unshare", "--map-root-user", "--mount", "sh", "-c", _SHOW_LIMIT, str(top)]


class Server(Member):
    """A member or a proxy, whose command line is `words`."""

    def __init__(self, directory: Path, sources: Path, setup: Setup, files: Files) -> None:
        super().__init__(Kind.ETCDPY, directory, name=directory.name)
        self.sources = sources
        self.words: list[str] = []
        self._setup = setup
        self._tls = files.context()

    @property
    def client_url(self) -> str:
        return f"http{'s' * self._setup.is_secure}://127.0.0.1:{self.client_port}"

    def arguments(self) -> list[str]:
        # A prefix keeps the harness from forking a template, whose memory servers would share.
        prefix = limited() if self._setup.is_limited else []
        return [*prefix, "env", "-u", "PYTHONDONTWRITEBYTECODE", *self.kind.command(), *self.words]

    def connect(self, *, deadline_s: float = 10.0) -> Connection:
        return Connection(self.client_url, deadline_s, self._tls)

    def call(self, path: str, body: object, token: str = "", method: str = "POST") -> Any:
        """Send JSON and return the response. Raises: ServerError if the request fails."""
        headers = {"Content-Type": "application/json"} | ({"Authorization": token} if token else {})
        try:
            with self.connect() as connection:
                response = connection.request(method, path, json.dumps(body), headers)
        except (NotSentError, OSError, HTTPException) as error:
            raise ServerError(f"{path}: {error!r}") from error
        if response.status >= 300:
            raise ServerError(f"{path}: {response.status} {response.body!r}")
        return response.json() if response.body else None

    def is_listening(self) -> bool:
        with (
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", self.client_port)),
        ):
            return True
        return False

    def reset_peak(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def peak_bytes(self) -> int:
        found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())
        return int(found[1]) * 1024 if found else 0


class Deployment:
    """The servers of one version. They keep running between cases that have the same setup."""

    def __init__(self, sources: Path, files: Files) -> None:
        self._sources = sources
        self._files = files
        self._stack = contextlib.ExitStack()
        self._setup: Setup | None = None  # None while nothing runs
        self._members: list[Server] = []
        self._proxies: dict[tuple[str, int], Server] = {}  # by way and distance from the member

    @property
    def is_running(self) -> bool:
        return self._setup is not None

    def run(self, case: Case, limit_s: float) -> Run:
        """Run a case. A failure of a server or of the preparation counts as an error."""
        try:
            if self._setup != case.setup:
                self._start(case.setup)
            run = self._measure(case, limit_s)
        except (ServerError, OSError) as error:
            run = Run(limit_s, 0, 1, str(error), is_stopped=True)
        if run.errors or run.is_stopped:
            self.close()  # what is left of the calls must not slow down the next run
        return run

    def close(self) -> None:
        self._stack.close()
        self._setup = None
        self._members = []
        self._proxies = {}

    def _measure(self, case: Case, limit_s: float) -> Run:
        member = self._members[0]
        tokens = [self._log_in(user) for user in USERS] if case.setup.is_secure else []
        self._move_leader(case.is_leader, tokens[0] if tokens else "")
        entry = self._proxy(case) if "proxy" in case.way else member
        measured = {member, entry}
        options = f"-case={json.dumps(asdict(case) | {'tokens': tokens})}", f"-duration={limit_s}s"
        for server in measured:
            server.reset_peak()
        with self._client("ordinary", [entry, member], *options) as clients:
            clients.read(PREPARE_DEADLINE_S)
            clients.proceed()
            result = clients.read(limit_s + RUN_MAX_S)
        for server in (*self._members, entry):
            if server.has_died:
                raise ServerError(f"{server.name} has exited\n{server.log_tail(10)}")
        figures = result["figures"]
        peaks = [server.peak_bytes() for server in measured]
        errors = figures.get("errors", 0)
        first_error = result["error"]
        if case.setup.is_limited and max(peaks) > LIMIT_BYTES:
            errors = errors + 1
            first_error = first_error or "a server exceeded its memory limit"
        return Run(figures["seconds"], sum(peaks), errors, first_error, "unfinished" in figures)

    def _client(self, role: str, servers: list[Server], *options: str) -> Client:
        return Client(role, servers, self._files.authority.path, self._files.client, *options)

    def _server(self, name: str, setup: Setup) -> Server:
        parent = self._files.authority.directory
        place = Path(self._stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        return self._stack.enter_context(Server(place / name, self._sources, setup, self._files))

    def _start(self, setup: Setup) -> None:
        self.close()
        self._members = [self._server(f"m{n}", setup) for n in range(3)]
        cluster = ",".join(f"{member.name}={member.peer_url}" for member in self._members)
        for member in self._members:
            member.words = [
                f"--name={member.name}",
                f"--listen-client-urls={member.client_url}",
                # The v2 proxy would otherwise choose a member at random.
                f"--advertise-client-urls={self._members[0].client_url}",
                f"--listen-peer-urls={member.peer_url}",
                f"--initial-advertise-peer-urls={member.peer_url}",
                f"--initial-cluster={cluster}",
                "--bcrypt-cost=4",
                *(self._files.server.flags() if setup.is_secure else ()),
            ]
            member.launch()
        for member in self._members:
            member.wait_ready()
        self._wait_for_v3()
        if setup.is_secure:
            self._enable_auth()
        self._setup = setup

    def _wait_for_v3(self) -> None:
        def accepts_writes() -> bool:
            with contextlib.suppress(ServerError):
                return bool(self._members[0].call("/v3/kv/put", {"key": "AA=="}))
            return False

        wait_until(accepts_writes, READY_DEADLINE_S, "the cluster accepts v3 writes")

    def _enable_auth(self) -> None:
        call = self._members[0].call
        call("/v3/auth/role/add", {"name": "root"})
        for user in ("root", *USERS):
            call("/v3/auth/user/add", {"name": user, "password": PASSWORD})
            call("/v3/auth/user/grant", {"user": user, "role": "root"})
            body = {"user": user, "password": PASSWORD, "roles": ["root"]}
            call(f"/v2/auth/users/{user}", body, method="PUT")
        call("/v2/auth/enable", {}, method="PUT")
        # The second API can be protected only by the root user of the first.
        call("/v3/auth/enable", {}, f"Basic {b64encode(f'root:{PASSWORD}'.encode()).decode()}")

    def _log_in(self, user: str) -> str:
        body = {"name": user, "password": PASSWORD}
        return self._members[0].call("/v3/auth/authenticate", body)["token"]

    def _move_leader(self, is_first: bool, token: str) -> None:
        def is_moved() -> bool:
            with contextlib.suppress(ServerError):  # during an election
                found = [one.call("/v3/maintenance/status", {}, token) for one in self._members]
                ids = [status["header"]["member_id"] for status in found]
                leader = found[0].get("leader")
                if leader in ids:
                    if (leader == ids[0]) == is_first:
                        return True
                    path = "transfer-leadership"
                    body = {"targetID": ids[0 if is_first else 1]}
                    self._members[ids.index(leader)].call(f"/v3/maintenance/{path}", body, token)
            return False

        wait_until(is_moved, READY_DEADLINE_S, "the chosen member leads")

    def _proxy(self, case: Case) -> Server:
        round_trip_ms = case.round_trip_ms if case.link == "far proxy" else 0
        if (case.way, round_trip_ms) in self._proxies:
            return self._proxies[case.way, round_trip_ms]
        member = self._members[0]
        proxy = self._server("proxy", case.setup)
        if case.way == "v2 proxy":
            trust = "--trusted-ca-file"
            proxy.words = ["--proxy=on", f"--listen-client-urls={proxy.client_url}"]
            proxy.words += [f"--initial-cluster={member.name}={member.peer_url}"]
        else:
            trust = "--cacert"
            url = member.client_url
            if round_trip_ms:
                link = self._client("link", [member], f"-round-trip={round_trip_ms}ms")
                port = self._stack.enter_context(link).read(PREPARE_DEADLINE_S)["port"]
                url = f"{url.rpartition(':')[0]}:{port}"
            proxy.words = ["grpc-proxy", "start", f"--endpoints={url}"]
            proxy.words += [f"--listen-addr=127.0.0.1:{proxy.client_port}"]
        if case.setup.is_secure:
            proxy.words += [*self._files.server.flags(), f"{trust}={self._files.authority.path}"]
        proxy.launch()
        is_ready = proxy.is_ready if case.way == "v2 proxy" else proxy.is_listening
        wait_until(is_ready, READY_DEADLINE_S, f"the {case.way} is ready")
        self._proxies[case.way, round_trip_ms] = proxy
        return proxy
