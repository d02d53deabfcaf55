"""Several members in one process, and the faults that `etcdpy.testing` injects into them."""

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from etcdpy import Cluster, ConfigError, Server, ServerError
from etcdpy.server.embedded import control
from tests.server.embedded.helpers import get, put, request, until, v3


def find_leader(*servers: Server) -> Server:
    until(lambda: any(control.status(server).is_leader for server in servers))
    return max(servers, key=lambda server: control.status(server).is_leader)


def test_a_persistent_cluster_restarts_with_its_data(tmp_path: Path) -> None:
    with Cluster(data_dir=tmp_path / "data", unsafe_no_fsync=True) as cluster:
        put(cluster.servers[2], "a", "kept")
        with pytest.raises(ConfigError, match="may already be running"):
            Cluster(data_dir=tmp_path / "data").start()
    with pytest.raises(ConfigError, match="size 3, not 2"):
        Cluster(2, data_dir=tmp_path / "data").start()
    with pytest.raises(ConfigError, match="open it with Server"):
        Cluster(data_dir=tmp_path / "data/m1").start()
    with pytest.raises(ConfigError, match="open it with Cluster"):
        Server(data_dir=tmp_path / "data").start()
    with Cluster(data_dir=tmp_path / "data", unsafe_no_fsync=True) as cluster:
        assert [get(server, "a") for server in cluster.servers] == ["kept"] * 3
        listed = v3(cluster.servers[0], "cluster/member/list", linearizable=True)["members"]
        assert sorted(m["clientURLs"][0] for m in listed) == sorted(cluster.client_urls)


def test_separate_servers_form_a_cluster() -> None:
    with ExitStack() as stack:
        urls = {}
        for name in "ab":  # a bound socket that does not listen only reserves its port
            reserved = stack.enter_context(socket.socket())
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            urls[name] = f"http://127.0.0.1:{reserved.getsockname()[1]}"
        servers = [
            Server(name=name, listen_peer_urls=url, initial_cluster=urls, heartbeat_interval=50)
            for name, url in urls.items()
        ]
        for server in servers:
            stack.callback(server.stop)
            server.start(wait=False)
        for server in servers:
            server.start()
        put(servers[0], "a")
        assert get(servers[1], "a") == "1"


def test_a_member_can_be_killed_paused_and_restarted() -> None:
    with Cluster(unsafe_no_fsync=True) as cluster:
        urls = cluster.client_urls
        leader = find_leader(*cluster.servers)
        control.kill(leader)
        assert not control.status(leader).is_running
        put(find_leader(*cluster.servers), "a")
        control.restart(leader)
        assert (cluster.client_urls, get(leader, "a")) == (urls, "1")
        control.pause(leader)
        with pytest.raises(TimeoutError):
            request(leader.client_url, "GET", "/version", timeout_s=0.05)
        control.resume(leader)
        assert get(leader, "a") == "1"
        control.pause(leader)  # stopping resumes it


def test_a_partition_lasts_until_it_is_healed() -> None:
    with Cluster(unsafe_no_fsync=True) as cluster:
        leader = find_leader(*cluster.servers)
        others = [server for server in cluster.servers if server is not leader]
        control.partition([[leader], others])
        put(find_leader(*others), "a")
        assert get(leader, "a", serializable=True) is None
        with pytest.raises(ServerError, match="majority"):
            control.advance([leader], 1, timeout=0.05)
        control.heal(cluster.servers)
        until(lambda: get(leader, "a", serializable=True))


@pytest.mark.parametrize("size", [1, 3])
def test_advancing_the_clock_expires_leases_and_ttls(size: int) -> None:
    with Cluster(size, unsafe_no_fsync=True) as cluster:
        last = cluster.servers[-1]
        for ttl in (1000, 5000):
            put(last, f"k{ttl}", lease=v3(last, "lease/grant", TTL=ttl, ID=ttl)["ID"])
            request(last.client_url, "PUT", f"/v2/keys/k{ttl}", f"ttl={ttl}")
        assert control.advance(cluster.servers, 500) == {1000, 5000}
        assert control.advance(cluster.servers, 500) == {5000}
        for server in cluster.servers:
            assert [get(server, key, serializable=True) for key in ("k1000", "k5000")] == [
                None,
                "1",
            ]
            (node,) = request(server.client_url, "GET", "/v2/keys")["node"]["nodes"]
            assert 3800 < node["ttl"] <= 4000
        assert 3800 < int(v3(last, "lease/timetolive", ID=5000)["TTL"]) <= 4000
