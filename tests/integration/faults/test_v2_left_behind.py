"""v2 watches and reads at a member that has lost its link to the leader, and through a proxy."""

import json
import os
import subprocess
import time
from contextlib import ExitStack

import etcd
import pytest

from tests.harness import commands
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import make_leader
from tests.harness.originals import find_original
from tests.harness.process import Kind, wait_until
from tests.harness.raw_http import Wire, WireError
from tests.server.proxy.v2.serving import ProxyThread
from tests.server.v2.asking import ask, error_of

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Cluster(
        Kind.ETCDPY, tmp_path_factory.mktemp("cluster"), 3, links=True, steady=False
    ) as cluster:
        for member in cluster.members[:2]:  # a stall must not give the third a leader it can reach
            member.options += ("--election-timeout=10000",)
        yield cluster.start()


@pytest.fixture
def cluster(running):
    make_leader(running, running.members[0])
    yield running
    running.links.heal()
    wait_until(lambda: status_of_watch(running.members[2]) == 200, DEADLINE_S, "the link is back")


def port_of(member):
    return int(member.client_url.rpartition(":")[2])


def send_watch(stack, port, query=""):
    wire = stack.enter_context(Wire(port, DEADLINE_S))
    wire.send("GET", f"/v2/keys/news?wait=true{query}", {}, None)
    return wire


def open_watch(stack, port, query=""):
    wire = send_watch(stack, port, query)
    assert wire.read_head().status == 200
    return wire


def status_of_watch(member):
    time.sleep(0.1)
    with ExitStack() as stack:
        return send_watch(stack, port_of(member)).read_head().status


def cut_off(cluster):
    leader, _, follower = cluster.members
    cluster.links.split([leader.name], [follower.name])
    wait_until(lambda: status_of_watch(follower) == 500, DEADLINE_S, "the member is left behind")


def write(member):
    return member.request("PUT", "/v2/keys/news?value=1").json()["node"]


@pytest.mark.parametrize("way", ["direct", "forwarded", "shared"])
def test_a_plain_wait_gets_the_change_and_watches_that_can_resume_are_sent_away(cluster, way):
    leader, _, follower = cluster.members
    with ExitStack() as stack:
        port = port_of(follower)
        if way != "direct":
            proxy = ProxyThread([follower.client_url], proxy_coalesce=way == "shared")
            port = stack.enter_context(proxy).port
        index = write(follower)["modifiedIndex"]
        plain = [open_watch(stack, port, query) for query in ("", "&waitIndex=0")]
        others = [open_watch(stack, port, q) for q in ("&stream=true", f"&waitIndex={index + 1}")]
        cut_off(cluster)
        for wire in others:
            with pytest.raises(WireError):
                wire.read_chunk()
        node = write(leader)
        late = send_watch(stack, port)
        assert late.read_head().status == 500
        assert json.loads(late.read_chunk())["errorCode"] == 300
        with pytest.raises(WireError):
            late.read_chunk()
        with Wire(port) as reader:  # the proxy does not take the member for dead
            reader.send("GET", "/v2/keys/news?quorum=false", {}, None)
            assert reader.read_head().status == 200
        with Wire(port) as reader:
            reader.send("GET", "/v2/keys/news", {}, None)
            assert reader.read_head().status == 500
        cluster.links.heal()
        assert [json.loads(wire.read_chunk())["node"] for wire in plain] == [node, node]


def test_clients_take_a_new_watch_to_the_next_member(cluster):
    leader, _, follower = cluster.members
    cut_off(cluster)
    node = write(leader)
    index = node["modifiedIndex"]
    client = etcd.Client(port=port_of(follower), allow_reconnect=True)
    began_s = time.monotonic()
    assert client.watch("/news", index=index, timeout=DEADLINE_S).modifiedIndex == index
    assert time.monotonic() - began_s > 0.4  # so that a retry loop cannot spin
    assert client.base_uri != follower.client_url

    words = ["--no-sync", f"--endpoints={follower.client_url},{leader.client_url}"]
    words += ["watch", f"--after-index={index - 1}", "news"]
    programs = [[*commands.ETCDCTL]]
    if original := find_original("etcdctl"):
        programs += [[original]] * 6  # Go's client begins at a random endpoint
    for program in programs:
        environment = {**os.environ, "ETCDCTL_API": "2"}
        output = subprocess.check_output([*program, *words], env=environment, timeout=DEADLINE_S)
        assert output == b"1\n"

    for is_shared in (False, True):
        urls = [follower.client_url, leader.client_url]
        with ProxyThread(urls, proxy_coalesce=is_shared) as proxy, ExitStack() as stack:
            wire = open_watch(stack, proxy.port, f"&waitIndex={index}")
            assert json.loads(wire.read_chunk())["node"] == node


def test_clients_take_a_read_to_the_next_member(cluster):
    leader, _, follower = cluster.members
    cut_off(cluster)
    node = write(leader)
    index = node["modifiedIndex"]
    client = etcd.Client(port=port_of(follower), allow_reconnect=True)
    assert client.read("/news").modifiedIndex == index

    words = ["--no-sync", f"--endpoints={follower.client_url},{leader.client_url}"]
    command = [*commands.ETCDCTL, *words, "-o", "json", "get", "news"]
    environment = {**os.environ, "ETCDCTL_API": "2"}
    output = subprocess.check_output(command, env=environment, timeout=DEADLINE_S)
    assert json.loads(output)["node"]["modifiedIndex"] == index

    for method in ("GET", "HEAD"):
        with ProxyThread([follower.client_url, leader.client_url]) as proxy:
            response = ask(proxy.port, method, "/v2/raw/news")
            assert response.headers["x-etcd-modified-index"] == str(index)


def test_a_client_with_one_url_gets_an_error_for_its_read(cluster):
    follower = cluster.members[2]
    cut_off(cluster)
    with pytest.raises(etcd.EtcdConnectionFailed):
        etcd.Client(port=port_of(follower)).read("/news")
    response = ask(port_of(follower), "GET", "/v2/keys/news", headers={"User-Agent": "curl/8.0"})
    assert error_of(response) == (500, 300)
    assert "the cluster advances without this member" in response.json()["cause"]
    assert "quorum=false" in response.json()["cause"]
