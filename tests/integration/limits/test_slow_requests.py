"""The slow-request log line names the key, the sizes and the user, and never a secret."""

import re
from contextlib import suppress

import grpc
import pytest

from etcdpy.http.overload.slow_log import SHOWN_BYTES_MAX, SlowLog
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.request_keys import find_keys
from tests.conformance.v3.player import Player, path_of
from tests.harness.batching import parametrize_batched
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

SECRET = "hunter2"
PUT = rpc.PutRequest(key=b"k", value=SECRET.encode())
RANGE = rpc.RangeRequest(key=b"a", range_end=b"b")


def logged_line(member, player, method, request, metadata=()):
    """Repeat a request until it is logged, which happens once a second, and return the line."""
    pattern = re.compile(rf'request "method:{path_of(method)}" took too long .*')

    def is_logged():
        with suppress(grpc.RpcError):
            player.ask(path_of(method), request.SerializeToString(), metadata)
        return bool(pattern.search(member.log_text()))

    wait_until(is_logged, DEADLINE_S, f"{method} is logged")
    return pattern.search(member.log_text())[0]


def test_the_line_has_key_sizes_and_user_but_no_value_password_or_token(tmp_path):
    flags = ("--experimental-warning-apply-duration=1ns", "--bcrypt-cost=4")
    with Member(Kind.ETCDPY, tmp_path, *flags) as member, Player(member.client_url) as player:
        member.start()
        for method, request in (
            ("UserAdd", rpc.AuthUserAddRequest(name="root", password=SECRET)),
            ("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root")),
            ("AuthEnable", rpc.AuthEnableRequest()),
            ("Authenticate", rpc.AuthenticateRequest(name="root", password=SECRET)),
        ):
            response = player.ask(path_of(f"Auth/{method}"), request.SerializeToString())
        token = rpc.AuthenticateResponse.FromString(response).token
        put = rpc.PutRequest(key=b'a\n"\xff', value=SECRET.encode() * 10_000)
        line = logged_line(member, player, "KV/Put", put, (("token", token),))
        details = f'; key:"a\\n\\"\\xff" user:"root" request_size:{put.ByteSize()} response_size:'
        assert re.search(re.escape(details) + r"[1-9]\d*$", line)
        line = logged_line(member, player, "KV/Range", RANGE, (("token", "expired.1"),))
        assert line.endswith(
            '; key:"a" range_end:"b" request_size:6 response_size:0 error:"Unauthenticated"'
        )
        assert "Auth/UserAdd" in member.log_text()
        assert SECRET not in member.log_text()
        assert token not in member.log_text()


@parametrize_batched(
    "method, request_, expected",
    [
        ("DeleteRange", rpc.DeleteRangeRequest(key=b"a", range_end=b"b"), (b"a", b"b")),
        ("Txn", rpc.TxnRequest(compare=[rpc.Compare(key=b"c", value=b"v")]), (b"c",)),
        ("Txn", rpc.TxnRequest(success=[rpc.RequestOp(request_put=PUT)]), (b"k",)),
        ("Txn", rpc.TxnRequest(failure=[rpc.RequestOp(request_range=RANGE)]), (b"a", b"b")),
        (
            "Txn",
            rpc.TxnRequest(success=[{"request_txn": {"success": [{"request_put": PUT}]}}]),
            (b"k",),
        ),
        ("Txn", rpc.TxnRequest(success=[{}]), ()),
        ("Txn", rpc.TxnRequest(), ()),
        ("Compact", rpc.CompactionRequest(revision=1), ()),
    ],
)
def test_the_first_key_of_a_request_is_found(method, request_, expected):
    found = find_keys(path_of(f"KV/{method}").encode(), request_.SerializeToString())
    assert tuple(found.values()) == expected


def test_a_malformed_request_has_no_key():
    assert find_keys(b"/etcdserverpb.KV/Put", b"\x0a\x7f") == {}


def test_a_long_key_is_truncated(caplog: pytest.LogCaptureFixture):
    SlowLog(0).log("method:m", 1, {"key": b"k" * (SHOWN_BYTES_MAX + 1)})
    assert caplog.messages[0].endswith(f'; key:"{"k" * SHOWN_BYTES_MAX}..."')
