"""The v2 proxy reports its client's EOF to the member, and that must not cost the response.

A client such as `nc -N` closes its sending side after the request, and still reads.
"""

import socket
from pathlib import Path

import pytest

from tests.harness import raw_http
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import Proxy
from tests.integration.failover.members import freeze, thaw

pytestmark = pytest.mark.slow

#: Each write's method, target and body, and the status of its response.
WRITES = (
    (b"PUT", b"/v2/keys/a", b"value=1", 201),
    (b"DELETE", b"/v2/keys/a", None, 200),
    (b"POST", b"/v2/keys/queue", b"value=1", 201),
    (b"POST", b"/v3/kv/put", b'{"key": "YQ=="}', 200),
)


def send_and_half_close(proxy: Proxy, member: Member, request: bytes) -> raw_http.Reply:
    """Return the response, which the member cannot send before the proxy has seen the EOF."""
    with raw_http.connect(proxy.client_port) as sock:
        freeze(member)
        sock.sendall(request)
        sock.shutdown(socket.SHUT_WR)
        proxy.endpoints()  # the proxy responds to this itself, after it has read the above
        thaw(member)
        return raw_http.Reply(raw_http.read_all(sock))


@pytest.mark.parametrize("member_kind", [Kind.ETCDPY, Kind.ETCD], ids=["etcdpy", "etcd"])
def test_a_client_that_half_closes_gets_its_response_through_the_proxy(
    tmp_path: Path, member_kind: Kind
) -> None:
    member = Member(member_kind, tmp_path / "member")
    with member, Proxy(Kind.ETCDPY, tmp_path / "proxy", [member]) as proxy:
        member.start()
        proxy.start()
        wait_until(proxy.endpoints_are_known, DEADLINE_S, "the proxy knows the member")
        for method, target, body, status in WRITES:
            request = raw_http.request(method, target, raw_http.FORM_HEAD, body, is_last=False)
            reply = send_and_half_close(proxy, member, request)
            assert reply.status == status, (target, reply)
            # The proxy must not reuse the connection on which it has reported the EOF.
            assert proxy.request("PUT", "/v2/keys/next", {"value": "1"}).status < 300
        assert len(proxy.request("GET", "/v2/keys/queue").json()["node"]["nodes"]) == 1
