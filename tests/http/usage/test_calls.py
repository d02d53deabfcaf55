"""How gRPC calls are counted and limited, on virtual time."""

from etcdpy.client.core.balancer import Balancer
from etcdpy.client.core.retry import ATTEMPTS_MAX, CallRetry, may_have_applied
from etcdpy.http.grpc.client_call import CallResult, Status
from etcdpy.http.usage.clients import Client
from etcdpy.pb import rpc_pb2 as rpc
from tests.http.usage.metered import ME, MeteredCaller
from tests.server.v3.auth.logins import log_in
from tests.server.v3.stream import Stream

LIMITED = (8, "etcdserver: too many requests")
PUT = rpc.PutRequest(key=b"/a/b/c", value=b"v" * 100)
WATCH = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/a/b/", range_end=b"/a/b0"))
ROOT = Client("user", b"root", "v3")


def test_requests_writes_bytes_and_errors_are_counted_by_client_and_prefix() -> None:
    caller = MeteredCaller()
    read = rpc.RangeRequest(key=PUT.key)
    requests = {
        "Put": rpc.PutRequest(key=PUT.key, value=b"v" * 50_000),  # in several frames
        "Range": read,
        "Txn": rpc.TxnRequest(success=[rpc.RequestOp(request_range=read)]),
        "RangeStream": read,
        "DeleteRange": rpc.DeleteRangeRequest(key=PUT.key),
    }
    streams = [caller.open(f"KV/{name}", request) for name, request in requests.items()]
    caller.rejection("KV/Range", rpc.RangeRequest(key=PUT.key, revision=99))
    snapshot = caller.snapshot()
    bytes_in = sum(request.ByteSize() for request in requests.values()) + read.ByteSize() + 2
    bytes_out = sum(len(message) for stream in streams for message in caller.messages(stream))
    ((client, counts, prefix),) = snapshot.clients
    assert (client, prefix, counts[:4]) == (ME, ("v3", b"/a/b/"), (6, 2, bytes_in, bytes_out))
    assert snapshot.prefixes == [(prefix, counts)]
    assert snapshot.totals[:4] == (6, 2, 1, 0)
    assert bytes_out > 150_000
    assert counts.time_ns > 0


def test_watchers_and_their_events_are_counted_until_they_end() -> None:
    caller = MeteredCaller()
    stream = Stream(caller, "Watch/Watch", rpc.WatchResponse)
    stream.send(WATCH)
    stream.send(WATCH)
    caller.open("KV/Put", PUT)
    counts = caller.snapshot().prefixes[0].counts
    assert (counts.requests, counts.watchers) == (3, 2)
    assert 200 < counts.bytes_out < 300
    stream.send(rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=0)))
    assert caller.snapshot().clients[0].counts.watchers == 1
    stream.cancel()
    assert caller.snapshot().watchers == 0


def test_the_bytes_of_keep_alives_are_counted_across_intervals() -> None:
    caller = MeteredCaller()
    stream = Stream(caller, "Lease/LeaseKeepAlive", rpc.LeaseKeepAliveResponse)
    sent_bytes = 0
    for _ in range(2):
        for _ in range(3):
            stream.send(rpc.LeaseKeepAliveRequest(ID=7))
            sent_bytes += sum(response.ByteSize() for response in stream.receive())
        counts = caller.snapshot().clients[0].counts
    assert (counts.requests, counts.bytes_out) == (6, sent_bytes)


def test_only_a_valid_token_counts_as_its_user() -> None:
    caller = MeteredCaller()
    token = log_in(caller)
    caller.open("KV/Put", PUT, ("token", token))
    caller.rejection("KV/Put", PUT, ("token", "x" + token))
    caller.rejection("KV/Put", PUT)
    assert {c.client: c.counts.requests for c in caller.snapshot().clients} == {ROOT: 1, ME: 6}
    change = rpc.AuthUserChangePasswordRequest(name="root", password="new")
    caller.open("Auth/UserChangePassword", change, ("token", token))
    caller.snapshot()
    assert caller.usage.v3_users.find(token.encode()) is None


def test_a_rejected_write_is_not_applied_and_its_rejection_is_delayed() -> None:
    caller = MeteredCaller(rate=2)
    large = rpc.PutRequest(key=PUT.key, value=b"v" * 50_000)
    streams = [caller.open("KV/Put", request) for request in (PUT, PUT, PUT, large)]
    assert caller.ended == set(streams[:2])
    caller.pass_time(0.5)
    assert caller.ended == set(streams[:3])
    caller.pass_time(0.5)
    assert [caller.status(stream) for stream in streams[2:]] == [LIMITED] * 2
    assert caller.backend.kv_machine.store.revision == 3
    snapshot = caller.snapshot()
    assert snapshot.totals[:4] == (4, 4, 2, 2)
    assert (snapshot.clients[0].counts.limited, snapshot.prefixes[0].counts.limited) == (2, 2)
    assert caller.call("KV/Put", PUT, rpc.PutResponse).header.revision == 4


def test_a_rejection_comes_before_the_deadline_and_may_be_cancelled() -> None:
    caller = MeteredCaller(rate=1)
    caller.open("KV/Put", PUT)
    caller.h2.reset_stream(caller.open("KV/Put", PUT))
    stream = caller.open("KV/Put", PUT, ("grpc-timeout", "200m"))
    caller.pass_time(0.11)
    assert caller.status(stream) == LIMITED
    caller.pass_time(1)
    assert (caller.limiter.delayed_count, caller.backend.kv_machine.store.revision) == (0, 2)


def test_keep_alives_and_health_checks_pass_while_rejections_wait() -> None:
    caller = MeteredCaller(rate=1)
    caller.open("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=60))
    held = caller.open("KV/Put", PUT)
    stream = Stream(caller, "Lease/LeaseKeepAlive", rpc.LeaseKeepAliveResponse)
    for _ in range(3):
        stream.send(rpc.LeaseKeepAliveRequest(ID=7))
        assert [response.TTL for response in stream.receive()] == [60]
    caller.call("KV/Range", rpc.RangeRequest(key=b"health"), rpc.RangeResponse)
    caller.call("Maintenance/Alarm", rpc.AlarmRequest(), rpc.AlarmResponse)
    caller.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
    assert held not in caller.ended
    assert caller.snapshot().totals[:4] == (8, 2, 1, 1)


def test_a_new_watch_waits_while_established_ones_get_their_events() -> None:
    caller = MeteredCaller(overrides={ROOT: 1})
    token = ("token", log_in(caller))
    stream = Stream(caller, "Watch/Watch", rpc.WatchResponse, token)
    stream.send(WATCH)
    stream.send(WATCH)
    caller.grpc.metrics[b"/etcdserverpb.KV/Put"].request_meter = None  # as another client's write
    caller.open("KV/Put", PUT, token)
    assert [(r.created, len(r.events)) for r in stream.receive()] == [(True, 0), (False, 1)]
    caller.pass_time(1)
    assert [(r.created, r.watch_id) for r in stream.receive()] == [(True, 1)]


def test_an_exempt_user_is_not_limited_with_its_address() -> None:
    caller = MeteredCaller(rate=4, overrides={ROOT: 0})
    token = log_in(caller)
    for _ in range(10):
        caller.call("KV/Put", PUT, rpc.PutResponse, ("token", token))
    assert caller.open("KV/Put", PUT, ("token", "x" + token)) not in caller.ended


def test_our_clients_back_off_and_repeat_even_a_write_on_the_same_member() -> None:
    balancer = Balancer(["a", "b"])
    path = "/etcdserverpb.KV/Put"
    retry = CallRetry(balancer, path, b"")
    response = CallResult(Status(*LIMITED))
    delays_s = [retry.retry_delay_s("a", response, 0.0) for _ in range(ATTEMPTS_MAX)]
    assert delays_s[:3] == [0.02, 0.04, 0.08]
    assert delays_s[-2:] == [0.5, None]
    assert balancer.current == "a"
    assert not may_have_applied(path, retry.conclude(response))
