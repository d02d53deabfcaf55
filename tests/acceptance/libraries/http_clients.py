"""General HTTP clients and reverse proxies, each of which makes one v2 write.

A proxy tries the first member first. A client with one URL repeats the request there, so a TCP
relay moves that URL to the second member once the first has rejected it.
"""

import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest

from tests.harness.nginx import NGINX
from tests.harness.ports import free_port
from tests.harness.process import Member, tied_to_parent, wait_until
from tests.style.files import ROOT

DEADLINE_S = 60.0
HAPROXY = """
defaults
    mode http
    timeout connect 1m
    timeout client 1m
    timeout server 1m
listen members
    bind 127.0.0.1:{port}
    balance roundrobin
    retry-on {retry_on}
    option redispatch 1
    server first {first}
    server second {second}
"""
#: A connection without data, which probes the port, does not use up the first member's turn.
RELAY = """
listen members
    bind 127.0.0.1:{port}
    balance roundrobin
    tcp-request inspect-delay 1m
    tcp-request content accept if { req.len gt 0 }
    tcp-request content reject if WAIT_END
    server first {first}
    server second {second}
"""
NODE_LOOP = """
const put = ([url, ...others]) => require("http")
    .request(url, {method: "PUT"}, response => {
        response.resume().on("end", () => process.stdout.write(`${response.statusCode}`));
    })
    .on("error", () => put(others))
    .end();
put(process.argv.slice(1));
"""

#: Writes to a path, given the members and a directory. Returns whether the client saw a success.
Write = Callable[[Sequence[Member], str, Path], bool]


def _curl(url: str, *options: str) -> bool:
    command = ["curl", "-fsS", "-XPUT", "-dvalue=1", *options, url]
    return subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode == 0


@contextmanager
def _proxy(command: list[str], text: str, members: Sequence[Member], path: Path) -> Iterator[str]:
    program = shutil.which(command[0]) or shutil.which(command[0], path="/usr/sbin")
    if program is None:
        pytest.skip(f"needs {command[0]}: apt-get install {command[0]}")
    port = free_port()
    names = {"{port}": port, "{first}": _address(members[0]), "{second}": _address(members[1])}
    for name, value in names.items():
        text = text.replace(name, str(value))
    path.write_text(text)

    def is_listening() -> bool:
        assert process.poll() is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(tied_to_parent([program, *command[1:], str(path)])) as process:
        try:
            wait_until(is_listening, DEADLINE_S, f"{program} listens")
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()


def _address(member: Member) -> str:
    return f"127.0.0.1:{member.client_port}"


def _haproxy(retry_on: str, *options: str) -> Write:
    def write(members: Sequence[Member], path: str, directory: Path) -> bool:
        text = HAPROXY.replace("{retry_on}", retry_on)
        with _proxy(["haproxy", "-db", "-f"], text, members, directory / "haproxy") as url:
            return _curl(url + path, *options)

    return write


def _nginx(lines: str, *options: str) -> Write:
    def write(members: Sequence[Member], path: str, directory: Path) -> bool:
        server = (
            "upstream members { server {first}; server {second} backup; }"
            "server { listen 127.0.0.1:{port}; location / { proxy_pass http://members; "
            f"{lines} }} }}"
        )
        text = NGINX.format(directory=directory, server=server)
        with _proxy(["nginx", "-e", "stderr", "-c"], text, members, directory / "nginx") as url:
            return _curl(url + path, *options)

    return write


def _from_manual(*names: str) -> str:
    lines = (ROOT / "docs/reference/proxies.md").read_text().splitlines()
    return " ".join(next(one for one in lines if one.strip().startswith(name)) for name in names)


def _retrying(write: Callable[[str], bool]) -> Write:
    """Let `write` reach the first member on its first connection, and then the second."""

    def through_relay(members: Sequence[Member], path: str, directory: Path) -> bool:
        with _proxy(["haproxy", "-db", "-f"], RELAY, members, directory / "relay") as url:
            return write(url + path)

    return through_relay


def _send_with_requests(method: str, url: str, **retry_options: object) -> bool:
    requests = pytest.importorskip("requests")
    retry = requests.adapters.Retry(3, **retry_options)
    with requests.Session() as session:
        session.trust_env = False
        session.mount("http://", requests.adapters.HTTPAdapter(max_retries=retry))
        try:
            return session.request(method, url, data={"value": "1"}, timeout=DEADLINE_S).ok
        except requests.RequestException:
            return False


def _loop_with_requests(members: Sequence[Member], path: str, _directory: Path) -> bool:
    requests = pytest.importorskip("requests")
    with requests.Session() as session:
        session.trust_env = False
        for member in members:
            with suppress(requests.ConnectionError):
                return session.post(member.client_url + path, timeout=DEADLINE_S).ok
    return False


def _loop_with_node(members: Sequence[Member], path: str, _directory: Path) -> bool:
    if shutil.which("node") is None:
        pytest.skip("needs node: apt-get install nodejs")
    urls = [member.client_url + path for member in members]
    return subprocess.check_output(["node", "-e", NODE_LOOP, *urls], timeout=DEADLINE_S) == b"201"


_RETRY_ANY = ("--retry", "3", "--retry-all-errors")
HTTP_CLIENTS: dict[str, Write] = {
    "haproxy": _haproxy("empty-response", "-A", "Patroni"),
    "haproxy-curl": _haproxy("503"),
    "nginx": _nginx(""),
    "nginx-1.1": _nginx("proxy_http_version 1.1;", "-A", "Patroni"),
    "nginx-keepalive": _nginx(
        'proxy_http_version 1.1; proxy_set_header Connection "";', "-A", "Patroni"
    ),
    "nginx-manual": _nginx(_from_manual("proxy_http_version", "proxy_next_upstream")),
    "node-loop": _loop_with_node,
    "requests": _retrying(
        partial(_send_with_requests, "POST", status_forcelist=[503], allowed_methods=["POST"])
    ),
    "requests-retry": _retrying(partial(_send_with_requests, "PUT")),
    "requests-loop": _loop_with_requests,
    "curl": _retrying(lambda url: _curl(url, "--retry", "3", "--no-fail")),
    "curl-named": _retrying(lambda url: _curl(url, "--retry", "3", "-A", "name")),
    "curl-all-errors": _retrying(lambda url: _curl(url, *_RETRY_ANY, "-A", "name")),
}
