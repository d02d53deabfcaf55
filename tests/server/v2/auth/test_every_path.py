"""A write is authorized, no matter how its body arrives."""

import json
from base64 import b64encode

import pytest

from tests.harness.raw_http import Reply, connect, read_all, request
from tests.server.v2.asking import ask
from tests.server.v2.member_thread import MemberThread

CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
FORM = b"Content-Type: application/x-www-form-urlencoded\r\n"


@pytest.fixture(scope="module")
def port():
    """The port of a member whose guests may only read."""
    guest = {"role": "guest", "permissions": {"kv": {"read": ["/*"], "write": []}}}
    with MemberThread() as member:
        ask(member.port, "PUT", "/v2/auth/users/root", '{"user":"root","password":"pw"}')
        ask(member.port, "PUT", "/v2/auth/roles/guest", json.dumps(guest))
        assert ask(member.port, "PUT", "/v2/auth/enable").status == 200
        yield member.port


def put(port, target, body, framing, login):
    headers = FORM + (b"Authorization: Basic %b\r\n" % b64encode(login) if login else b"")
    if framing == "chunked":
        headers += b"Transfer-Encoding: chunked\r\n"
        body = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)
    else:
        headers += b"Content-Length: %d\r\n" % len(body)
    with connect(port) as sock:
        if framing == "continue":
            sock.sendall(request(b"PUT", target, headers + b"Expect: 100-continue\r\n"))
            assert sock.recv(len(CONTINUE)) == CONTINUE
        elif framing == "late":
            sock.sendall(request(b"PUT", target, headers))
            ask(port, "GET", "/version")  # lets the member read the head alone
        else:
            body = request(b"PUT", target, headers) + body
        sock.sendall(body)
        return Reply(read_all(sock)).status


@pytest.mark.parametrize("size_bytes", [1, 300_000])
@pytest.mark.parametrize("framing", ["whole", "late", "chunked", "continue"])
@pytest.mark.parametrize("api", ["keys", "raw"])
def test_a_put_needs_permission(port, api, framing, size_bytes):
    key = f"{api}-{framing}-{size_bytes}"
    value = b"x" * size_bytes
    target = f"/v2/{api}/{key}".encode()
    body = b"value=" + value if api == "keys" else value
    assert put(port, target, body, framing, login=None) == 401
    assert put(port, target, body, framing, login=b"nobody:pw") == 401
    assert ask(port, "GET", f"/v2/raw/{key}?quorum=true").status == 404
    assert put(port, target, body, framing, login=b"root:pw") == 201
    assert ask(port, "GET", f"/v2/raw/{key}").body == value
