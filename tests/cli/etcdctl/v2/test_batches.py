"""An import gets through a proxy's reloads and limits, and applies no write twice.

The command is a real process. Each write raises the store's index by one, so the index counts them.
"""

import http.client
import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.harness import commands
from tests.harness.deadlines import DEADLINE_S
from tests.harness.nginx import running_nginx
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until

pytest_plugins = ("tests.harness.plugin",)

ENVIRONMENT = {
    **{name: value for name, value in os.environ.items() if not name.startswith("ETCD")},
    "ETCDCTL_API": "2",
}
#: Also how long a watch waits for an event, which must suffice on a loaded machine.
TIMEOUT = "--timeout=4s"


def start_import(url, directory, document, *flags):
    path = directory / "keys.json"
    path.write_text(json.dumps(document))
    words = ["--no-sync", TIMEOUT, "--total-timeout=1m", f"--endpoints={url}", "import", str(path)]
    return subprocess.Popen(
        [*commands.ETCDCTL, *words, *flags],
        env=ENVIRONMENT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def finish(process):
    output, _ = process.communicate()
    return process.returncode, output


def document_of(top, count):
    return {"prefix": f"{top}/", "keys": {f"{top}/{number}": "new" for number in range(count)}}


def index_of(member):
    return int(member.request("GET", "/v2/keys/_none?quorum=true").headers["x-etcd-index"])


class Relay(BaseHTTPRequestHandler):
    """Forwards to a member. The server's `on_write` handles each write, and may drop it."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with self.server.slots, suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        self.body = None
        self.respond(self.forward())

    def do_PUT(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.on_write(self)

    do_DELETE = do_PUT

    def forward(self) -> bytes:
        port = self.server.member.client_port
        with closing(http.client.HTTPConnection("127.0.0.1", port, DEADLINE_S)) as upstream:
            upstream.request(self.command, self.path, self.body, dict(self.headers))
            response = upstream.getresponse()
            body = response.read()
        head = f"HTTP/1.1 {response.status} -\r\n"
        for name, value in response.getheaders():
            if name.startswith("X-"):
                head += f"{name}: {value}\r\n"
        return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body

    def respond(self, response: bytes) -> None:
        self.wfile.write(response)


def pass_on(relay: Relay) -> None:
    relay.respond(relay.forward())


@contextmanager
def relaying(
    member: Member,
    on_write: Callable[[Relay], None] = pass_on,
    connections_max: int = 1000,
    relay_type: type[Relay] = Relay,
) -> Iterator[str]:
    """Yield a relay's URL. Connections beyond the limit wait, as with HAProxy's `maxconn`."""
    with ThreadingHTTPServer(("127.0.0.1", 0), relay_type) as server:
        server.socket.listen(128)
        server.member = member
        server.on_write = on_write
        server.slots = threading.Semaphore(connections_max)
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Fault:
    """Closes the connection at a key's first write, after calling `before_closing`."""

    def __init__(self, key: str, before_closing: Callable[[Relay], object]) -> None:
        self._target = f"/v2/keys{key}?"
        self._before_closing = before_closing
        self.sent_count = 0

    def __call__(self, relay: Relay) -> None:
        is_target = relay.path.startswith(self._target)
        if is_target:
            self.sent_count += 1
        if is_target and self.sent_count == 1:
            self._before_closing(relay)
            relay.close_connection = True
        else:
            pass_on(relay)


@pytest.mark.parametrize("name", ["added", "binary", "changed", "directory/", "removed", "_hidden"])
def test_a_write_whose_response_is_lost_is_not_sent_again(member, tmp_path, name):
    top = f"/lost-{name.strip('/')}"
    for stored in ("changed", "removed"):
        member.request("PUT", f"/v2/keys{top}/{stored}", {"value": "old"})
    values = {"added": "new", "binary": {"base64": "//4="}, "changed": "new"}
    values |= {"directory/": "", "_hidden": "new"}
    keys = {f"{top}/{key}": value for key, value in values.items()}
    document = {"prefix": f"{top}/", "keys": keys, "ttls": {f"{top}/directory/": 9000}}
    fault = Fault(f"{top}/{name}", Relay.forward)
    before = index_of(member)
    with relaying(member, fault) as url:
        done = finish(start_import(url, tmp_path, document, "--prune", "--yes"))
    assert done == (0, "4 added, 1 changed, 1 removed, 0 unchanged\n")
    assert (fault.sent_count, index_of(member) - before) == (1, 6)


def test_a_job_that_was_taken_after_a_lost_response_does_not_come_back(member, tmp_path):
    def apply_and_take(relay):
        relay.forward()
        member.request("DELETE", "/v2/keys/taken/5")

    fault = Fault("/taken/5", apply_and_take)
    with relaying(member, fault) as url:
        code, _ = finish(start_import(url, tmp_path, document_of("/taken", 10)))
    assert (code, fault.sent_count) == (0, 1)
    assert member.request("GET", "/v2/keys/taken/5").status == 404


def test_a_write_that_was_dropped_is_sent_again(member, tmp_path):
    fault = Fault("/dropped/5", lambda _: None)
    before = index_of(member)
    with relaying(member, fault) as url:
        done = finish(start_import(url, tmp_path, document_of("/dropped", 10)))
    assert done == (0, "10 added, 0 changed, 0 removed, 0 unchanged\n")
    assert (fault.sent_count, index_of(member) - before) == (2, 10)


def test_a_first_attempt_that_is_applied_late_is_no_conflict(member, tmp_path):
    held = []
    fault = Fault("/late/5", held.append)

    def apply_both(relay):
        if held and relay.path.startswith("/v2/keys/late/5?"):
            held[0].forward()
        fault(relay)

    before = index_of(member)
    with relaying(member, apply_both) as url:
        code, _ = finish(start_import(url, tmp_path, document_of("/late", 10)))
    assert (code, index_of(member) - before) == (0, 10)


def test_the_write_of_another_client_is_not_taken_for_the_lost_one(member, tmp_path):
    path = "/v2/keys/other/5"
    fault = Fault("/other/5", lambda _: member.request("PUT", path, {"value": "theirs"}))
    with relaying(member, fault) as url:
        code, output = finish(start_import(url, tmp_path, document_of("/other", 10)))
    assert (code, "the result is unknown" in output, fault.sent_count) == (4, True, 1)
    assert member.request("GET", path).json()["node"]["value"] == "theirs"


def test_the_removal_of_a_sibling_is_not_taken_for_the_lost_one(member, tmp_path):
    """From its history, etcd gives a watch of `/web2` the removal of the directory `/web`."""
    member.request("PUT", "/v2/keys/sibling/web2", {"value": "old"})
    member.request("PUT", "/v2/keys/sibling/web", {"dir": "true"})

    class Etcd(Relay):
        def do_GET(self) -> None:
            self.path = self.path.replace("/web2?wait=", "/web?wait=")
            super().do_GET()

    fault = Fault(
        "/sibling/web2", lambda _: member.request("DELETE", "/v2/keys/sibling/web?dir=true")
    )
    with relaying(member, fault, relay_type=Etcd) as url:
        code, output = finish(
            start_import(url, tmp_path, document_of("/sibling", 1), "--prune", "--yes")
        )
    assert (code, "the result is unknown" in output) == (4, True)


def test_a_write_that_the_member_has_timed_out_is_not_sent_again(member, tmp_path):
    body = b'{"errorCode":300,"cause":"etcdserver: request timed out"}'
    response = b"HTTP/1.1 500 -\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    fault = Fault("/slow/5", lambda relay: relay.respond(response))
    with relaying(member, fault) as url:
        code, output = finish(start_import(url, tmp_path, document_of("/slow", 10)))
    assert (code, "the result is unknown" in output, fault.sent_count) == (4, True, 1)


@pytest.mark.parametrize("connections_max", [1, 4])
def test_no_write_waits_for_a_connection_slot(member, tmp_path, connections_max):
    with relaying(member, connections_max=connections_max) as url:
        done = finish(start_import(url, tmp_path, document_of(f"/slots{connections_max}", 30)))
    assert done == (0, "30 added, 0 changed, 0 removed, 0 unchanged\n")


def proxy_to(member, port, rule=""):
    return f"""
        limit_conn_zone $binary_remote_addr zone=clients:1m;
        server {{
            listen 127.0.0.1:{port}; {rule}
            location / {{ proxy_pass {member.client_url}; }}
        }}
    """


def test_an_import_survives_reloads_of_nginx(member, tmp_path):
    port = free_port()
    before = index_of(member)
    with running_nginx(tmp_path, proxy_to(member, port), port, can_reload=True) as nginx:
        process = start_import(f"http://127.0.0.1:{port}", tmp_path, document_of("/reload", 1500))
        for written_count in (10, 300):
            wait_until(
                lambda count=written_count: index_of(member) >= before + count,
                DEADLINE_S,
                "the import makes progress",
            )
            nginx.send_signal(signal.SIGHUP)
        done = finish(process)
    assert done == (0, "1500 added, 0 changed, 0 removed, 0 unchanged\n")
    assert index_of(member) - before == 1500


@pytest.mark.parametrize("rule", ["limit_conn clients 2;", "keepalive_requests 3;"])
def test_an_import_stays_within_the_limits_of_nginx(member, tmp_path, rule):
    port = free_port()
    before = index_of(member)
    with running_nginx(tmp_path, proxy_to(member, port, rule), port):
        done = finish(
            start_import(f"http://127.0.0.1:{port}", tmp_path, document_of(f"/{port}", 60))
        )
    assert done == (0, "60 added, 0 changed, 0 removed, 0 unchanged\n")
    assert index_of(member) - before == 60


def test_an_import_waits_for_the_rate_limit_of_a_proxy(member, tmp_path):
    """nginx responds with 503, also to the reads that would show whether a write was applied."""
    rejection = b"HTTP/1.1 503 -\r\nContent-Length: 0\r\n\r\n"

    class Limiting(Relay):
        end_s = 0.0

        def forward(self) -> bytes:
            is_limited = self.command == "GET" and time.monotonic() < self.end_s
            return rejection if is_limited else super().forward()

    def reach_limit(relay):
        Limiting.end_s = time.monotonic() + 0.9
        relay.respond(rejection)

    before = index_of(member)
    with relaying(member, Fault("/paced/5", reach_limit), relay_type=Limiting) as url:
        done = finish(start_import(url, tmp_path, document_of("/paced", 10)))
    assert done == (0, "10 added, 0 changed, 0 removed, 0 unchanged\n")
    assert index_of(member) - before == 10


def test_an_import_waits_for_a_rate_limit(tmp_path):
    with Member(
        Kind.ETCDPY, tmp_path, "--client-rate-limit=50", "--client-rate-burst=50"
    ) as member:
        done = finish(start_import(member.start().client_url, tmp_path, document_of("/rate", 90)))
    assert done == (0, "90 added, 0 changed, 0 removed, 0 unchanged\n")


@pytest.mark.parametrize("words", [("set", "/quick", "1"), ("import", "-")])
def test_a_command_imports_no_slow_module(member, words):
    """In Python 3.15, `ExitStack` imports `inspect`, which took a tenth of a command's time."""
    command = [sys.executable, "-X", "importtime", "-m", "etcdpy.cli.etcdctl", "--timeout=1m"]
    command += ["--total-timeout=1m", f"--endpoints={member.client_url}", *words]
    text = json.dumps(document_of("/modules", 3))
    done = subprocess.run(
        command, env=ENVIRONMENT, input=text, capture_output=True, text=True, check=True
    )
    assert {"inspect", "logging"}.isdisjoint(done.stderr.split())
