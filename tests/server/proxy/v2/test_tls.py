"""TLS on both sides of a proxy, in front of etcdpy and of the real etcd.

Source: spec/v2/tls.md, spec/v2/cluster.md section 9.
"""

from pathlib import Path

import pytest

from tests.harness.certificates import client_context
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.harness.secure import UNANSWERED, Files, SecureMember
from tests.harness.secure_v2_proxy import SecureProxy

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("kind", [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)])
@pytest.mark.parametrize("is_coalescing", [False, True])
def test_the_client_tls_files_are_used_on_both_sides(
    tmp_path: Path, kind: Kind, is_coalescing: bool
) -> None:
    files = Files.make(tmp_path / "files")
    options = [*files.flags(), *files.flags("peer-")]
    own = [*options, "--proxy-coalesce"] if is_coalescing else options
    with (
        SecureMember(
            kind, tmp_path / "member", *options, tls=files.context(), has_peer_tls=True
        ) as member,
        SecureProxy(Kind.ETCDPY, tmp_path, [member], *own, tls=files.context()) as proxy,
    ):
        member.start()
        proxy.start()
        with (
            Connection(proxy.client_url, 10.0, proxy.tls) as client,
            Connection(proxy.client_url, 10.0, proxy.tls) as watcher,
        ):
            watch = watcher.open("GET", "/v2/keys/a?wait=true")
            assert watch.status == 200
            assert client.request("PUT", "/v2/keys/a", {"value": "1"}).status == 201
            assert b'"value":"1"' in watch.read()
            assert client.request("GET", "/v2/keys/a").json()["node"]["value"] == "1"
        stranger = client_context(files.authority)
        with Connection(proxy.client_url, 10.0, stranger) as client, pytest.raises(UNANSWERED):
            client.request("GET", "/v2/keys/a")
        wait_until(lambda: proxy.is_running, DEADLINE_S, "the proxy keeps running")
