"""The metrics of etcd 3.6 and 3.7, and requests by client version."""

from contextlib import suppress

import grpc
import pytest
from prometheus_client.parser import text_string_to_metric_families

from etcdpy.base.histograms import Histogram
from etcdpy.http.grpc.metrics import CALL_BUCKETS, REQUEST_BUCKETS, VERSIONS_MAX, Latencies
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, path_of
from tests.harness.process import Kind, Member

pytest_plugins = ("tests.harness.plugin",)

WATCH_LOOP = "etcd_debugging_server_watch_send_loop"


def scrape(member):
    """Return {metric: {label values in the order of their names: value}}."""
    found = {}
    for family in text_string_to_metric_families(member.request("GET", "/metrics").body.decode()):
        for name, labels, value, *_ in family.samples:
            found.setdefault(name, {})[tuple(v for _, v in sorted(labels.items()))] = value
    return found


def call(player, method, request, version=None):
    metadata = () if version is None else (("client-api-version", version),)
    with suppress(grpc.RpcError):
        player.ask(path_of(method), request.SerializeToString(), metadata)


def test_requests_are_counted_by_client_version_and_type(member):
    with Player(member.client_url) as player:
        for version in ("3.5", "3.5", "3.7", None):
            call(player, "KV/Range", rpc.RangeRequest(key=b"a"), version)
        watch = player.open("Watch/Watch", (("client-api-version", "3.5"),))
        watch.send(rpc.WatchRequest(create_request={"key": b"a"}))
        assert watch.receive().created
        with member.connect() as connection:
            connection.request("POST", "/v3/kv/range", '{"key": "YQ=="}')
        assert scrape(member)["etcd_server_client_requests_total"] == {
            ("3.5", "unary"): 2,
            ("3.7", "unary"): 1,
            ("unknown", "unary"): 2,
            ("3.5", "stream"): 1,
        }


def test_the_metrics_of_etcd_3_6_and_3_7(tmp_path):
    flags = ("--feature-gates=PriorityRequest=true", "--experimental-initial-corrupt-check")
    flags += ("--watch-progress-notify-interval=100ms",)
    put = rpc.PutRequest(key=b"a")
    read = rpc.RangeRequest(key=b"a")
    with Member(Kind.ETCDPY, tmp_path, *flags) as member, Player(member.client_url) as player:
        own_id = member.start().request("GET", "/v2/members").json()["members"][0]["id"]
        watch = player.open("Watch/Watch")
        watch.send(rpc.WatchRequest(create_request={"key": b"a", "progress_notify": True}))
        assert watch.receive().created
        assert not watch.receive().events
        call(player, "KV/Put", put)
        call(player, "KV/Txn", rpc.TxnRequest(success=[{"request_put": put}]))
        call(player, "KV/Txn", rpc.TxnRequest(success=[{"request_range": read}]))
        call(player, "KV/Range", read)
        call(player, "KV/Range", rpc.RangeRequest(key=b"a", range_end=b"b"))
        call(player, "KV/Range", rpc.RangeRequest(key=b"a", revision=99))
        call(player, "Auth/RoleAdd", rpc.AuthRoleAddRequest(name="r"))
        alarm = rpc.AlarmRequest(action="ACTIVATE", memberID=0xAB, alarm="NOSPACE")
        call(player, "Maintenance/Alarm", alarm)
        for number in range(VERSIONS_MAX + 5):
            call(player, "Maintenance/Status", rpc.StatusRequest(), f"v{number}")
        learner = {"peerURLs": [f"http://127.0.0.1:{member.client_port}"], "isLearner": True}
        call(player, "Cluster/MemberAdd", rpc.MemberAddRequest(**learner))
        ids = [each["id"] for each in member.request("GET", "/v2/members").json()["members"]]
        found = scrape(member)
    once = ("Put", "Txn", "ReadonlyTxn", "AuthRoleAdd", "Alarm")
    assert found["etcd_server_request_duration_seconds_count"] == {
        **{("true", kind): 1 for kind in once},
        ("true", "Range"): 2,
        ("false", "Range"): 1,
    }
    assert found["etcd_server_range_duration_seconds_count"] == {("true",): 2, ("false",): 1}
    assert ("0.0001", "true") in found["etcd_server_range_duration_seconds_bucket"]
    gates = found["etcd_server_feature_enabled"]
    assert [name for (name, _), is_on in gates.items() if is_on] == [
        "InitialCorruptCheck",
        "PriorityRequest",
    ]
    assert gates["FastLeaseKeepAlive", "BETA"] == 0
    assert len(ids) == 2
    assert found["etcd_network_known_peers"] == {(own_id, each): 1 for each in ids}
    assert found["etcd_debugging_server_alarms"] == {("NOSPACE", "ab"): 1}
    assert len(found["etcd_server_client_requests_total"]) == VERSIONS_MAX + 2
    names = ("watch_stream_duration", "watch_stream_duration_per_event", "control_stream_duration")
    assert [found[f"{WATCH_LOOP}_{name}_seconds_count"][()] for name in names] == [2, 2, 1]
    assert found[f"{WATCH_LOOP}_progress_duration_seconds_count"][()] >= 1


@pytest.mark.parametrize("buckets", [CALL_BUCKETS, REQUEST_BUCKETS])
def test_one_observation_gives_the_histograms_of_both_metrics(buckets):
    latencies = Latencies()
    expected = Histogram.of_durations(buckets)
    derived = Histogram.of_durations(buckets)
    for bound in CALL_BUCKETS.bounds() + REQUEST_BUCKETS.bounds():
        for took_ns in (round(bound * 1e9) + step for step in (-1, 0, 1)):
            latencies.observe(took_ns)
            expected.observe(took_ns)
    latencies.add_to(derived, buckets)
    assert (derived.counts, derived.total) == (expected.counts, expected.total)
