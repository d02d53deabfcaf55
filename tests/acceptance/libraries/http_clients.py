"""General HTTP clients and reverse proxies, each of which makes one v2 write.

A proxy tries the first member first. A client with one URL repeats the request there, so a TCP
relay moves that URL to the second member once the first has rejected it.
"""

import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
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
    retry-on conn-failure 503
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


def haproxy(members: Sequence[Member], path: str, directory: Path) -> bool:
    with _proxy(["haproxy", "-db", "-f"], HAPROXY, members, directory / "haproxy") as url:
        return _curl(url + path, "-A", "Patroni")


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


def _post_with_requests(url: str) -> bool:
    """urllib3 repeats a POST for its status, if it is told to, but not after a broken response."""
    requests = pytest.importorskip("requests")
    retry = requests.adapters.Retry(
        status=3, read=0, status_forcelist=[503], allowed_methods=["POST"]
    )
    with requests.Session() as session:
        session.trust_env = False
        session.mount("http://", requests.adapters.HTTPAdapter(max_retries=retry))
        try:
            return session.post(url, {"value": "1"}, timeout=DEADLINE_S).ok
        except requests.RequestException:
            return False


HTTP_CLIENTS: dict[str, Write] = {
    "haproxy": haproxy,
    "nginx": _nginx(""),
    "nginx-1.1": _nginx("proxy_http_version 1.1;", "-A", "Patroni"),
    "nginx-manual": _nginx(_from_manual("proxy_http_version", "proxy_next_upstream")),
    "requests": _retrying(_post_with_requests),
    "curl": _retrying(lambda url: _curl(url, "--retry", "3", "--no-fail")),
    "curl-named": _retrying(lambda url: _curl(url, "--retry", "3", "-A", "name")),
}
