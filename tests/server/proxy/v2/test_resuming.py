"""Through the proxy, a watch resumes and a stream stays complete, as on a member."""

import json
from contextlib import ExitStack

import pytest

from etcdpy.server.proxy.v2 import group as groups
from tests.harness.raw_http import WireError, put_key
from tests.http.server import ServerThread
from tests.server.proxy.v2.serving import ProxyThread, begun, index_of, url_of, watch
from tests.tree import writes

BOTH_KINDS = pytest.mark.parametrize("is_shared", [False, True])


def start(stack, *, is_shared=True):
    server = stack.enter_context(ServerThread())
    return server, stack.enter_context(ProxyThread([url_of(server.port)], proxy_coalesce=is_shared))


def write_elsewhere(server):
    tree = server.backend.tree
    server.call(lambda: [writes.set_(tree, b"/1/busy", value=b"", now_ns=0) for _ in range(3000)])


@BOTH_KINDS
def test_a_quiet_key_resumes_even_beside_a_client_that_has_missed_an_event(is_shared):
    with ExitStack() as stack:
        server, proxy = start(stack, is_shared=is_shared)
        index = index_of(put_key(server.port)[1])
        write_elsewhere(server)
        queries = [f"&waitIndex={since}" for since in (index, index + 1)]
        # In the proxy's loop, so that they arrive together.
        missed, quiet = proxy.call(lambda: [watch(stack, proxy.port, one) for one in queries])
        assert json.loads(missed.read_body("GET", missed.read_head()))["errorCode"] == 401
        begun(quiet)
        event = put_key(server.port)[1]
        assert quiet.read_chunk() == event


@BOTH_KINDS
def test_a_stream_from_a_past_index_gets_every_visible_event(is_shared):
    with ExitStack() as stack:
        server, proxy = start(stack, is_shared=is_shared)
        events = [put_key(server.port, path=f"/v2/keys/a/{name}")[1] for name in ("x", "_y", "z")]
        query = f"&recursive=true&stream=true&waitIndex={index_of(events[0])}"
        wires = [watch(stack, proxy.port, query) for _ in range(2)]
        for wire in wires:
            begun(wire)
        events.append(put_key(server.port, path="/v2/keys/a/x")[1])
        del events[1]
        for wire in wires:
            body = b""
            while not body.endswith(events[-1]):  # a chunk may hold several events
                body += wire.read_chunk()
            assert body == b"".join(events)


@pytest.mark.slow
@BOTH_KINDS
def test_a_stream_whose_client_pauses_has_no_gap_and_does_not_fall_silent(is_shared):
    with ExitStack() as stack:
        server, proxy = start(stack, is_shared=is_shared)
        wire = watch(stack, proxy.port, "&stream=true")
        first = int(begun(wire).headers["X-Etcd-Index"]) + 1
        for _ in range(400):
            put_key(server.port, b"value=" + b"v" * 30_000)
        indexes = []
        rest = b""
        try:
            while len(indexes) < 400 and (chunk := wire.read_chunk()):
                *lines, rest = (rest + chunk).split(b"\n")
                indexes += map(index_of, lines)
        except WireError, ConnectionError:
            assert is_shared  # its history is smaller than a member's
        assert indexes == list(range(first, first + len(indexes)))


def test_a_shared_plain_wait_is_aborted_when_no_member_has_responded_for_long(monkeypatch):
    monkeypatch.setattr(groups, "RETRY_INTERVAL_S", 0.01)
    monkeypatch.setattr(groups, "RETRY_S_MAX", 0.05)
    with ExitStack() as stack:
        server, proxy = start(stack)
        wire = watch(stack, proxy.port)
        begun(wire)
        server.stop()
        with pytest.raises(WireError):
            wire.read_chunk()
        assert proxy.errors == []
