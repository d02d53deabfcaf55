"""Without a CA file, our clients verify a server by the same rules as with one."""

import asyncio
import subprocess
import sys

import pytest
from yarl import URL

import etcdpy
from etcdpy.server.discovery.v2_registry import open_registry
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, tied_to_parent
from tests.http.tls import kinds
from tests.http.tls.kinds import CA, Case, issue, key_usage, leaf

ROOT_CA = issue("root", None, CA)
UNCONSTRAINED = issue("middle", ROOT_CA, key_usage("key_cert_sign"))
NAMED = leaf(ROOT_CA, names=[kinds.x509.DNSName("localhost")])
CASES = [
    Case("ordinary", True, [NAMED], [ROOT_CA]),
    Case("beside a CA without basic constraints", True, [NAMED], [ROOT_CA, UNCONSTRAINED]),
    Case("only a common name", False, [issue("localhost", ROOT_CA)], [ROOT_CA]),
    Case(
        "no basic constraints",
        False,
        [leaf(UNCONSTRAINED, names=[kinds.x509.DNSName("localhost")]), UNCONSTRAINED],
        [UNCONSTRAINED],
    ),
]


@pytest.fixture(scope="module", params=CASES, ids=lambda case: case.name)
def served(request, tmp_path_factory):
    """A case, the URL of a member that presents it, and the file of its trusted certificates."""
    case, directory = request.param, tmp_path_factory.mktemp("served")
    pair = case.write(directory)
    trusted = kinds.write_trusted(directory / "ca.pem", {"": case})
    urls = "https://127.0.0.1:0"
    with etcdpy.Server(cert_file=pair.cert, key_file=pair.key, listen_client_urls=urls) as server:
        yield case, server.client_url.replace("127.0.0.1", "localhost"), str(trusted)


def with_client(url, **options):
    with etcdpy.Client(url, timeout=DEADLINE_S, **options) as client:
        client.get("a")


def with_async_client(url):
    async def main():
        async with etcdpy.AsyncClient(url, timeout=DEADLINE_S) as client:
            await client.get("a")

    asyncio.run(main())


def with_discovery(url):
    async def main():
        async with open_registry(URL(url), None) as registry:
            _, writer = await asyncio.open_connection("localhost", URL(url).port, ssl=registry.tls)
            writer.transport.abort()

    asyncio.run(main())


def with_etcdctl(url):
    words = [sys.executable, "-m", "etcdpy.cli.etcdctl", f"--endpoints={url}", "get", "a"]
    done = subprocess.run(tied_to_parent(words), cwd=ROOT, capture_output=True, check=False)
    if done.returncode:
        raise OSError(done.stderr)


def check(case, connect, *arguments, **options):
    if case.is_accepted:
        connect(*arguments, **options)
    else:
        with pytest.raises((OSError, etcdpy.UnavailableError), match="certificate"):
            connect(*arguments, **options)


@pytest.mark.slow
@pytest.mark.parametrize("connect", [with_client, with_async_client, with_discovery, with_etcdctl])
def test_a_client_without_a_ca_file_rejects_what_go_rejects(served, connect, monkeypatch):
    case, url, trusted = served
    monkeypatch.setenv("SSL_CERT_FILE", trusted)
    # Otherwise a stall of this process, which also runs the member, fails the health check.
    monkeypatch.setattr("etcdpy.client.core.aio.RESPONSE_TIMEOUT_S", 60)
    if case.is_accepted:  # otherwise etcdctl would retry for that long
        monkeypatch.setenv("ETCDCTL_COMMAND_TIMEOUT", "60s")
    check(case, connect, url)


def test_a_blocking_client_with_a_ca_file_rejects_the_same(served):
    case, url, trusted = served
    check(case, with_client, url, ca_file=trusted)
