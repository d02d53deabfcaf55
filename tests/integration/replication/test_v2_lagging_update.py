"""A member that lags catches up before a change whose effect depends on the current data."""

import json
import socket
import struct

import pytest

from tests.harness.cluster import Cluster
from tests.harness.healing import make_leader
from tests.harness.process import Kind
from tests.server.v2 import asking

pytestmark = pytest.mark.slow


def test_a_lagging_member_catches_up_before_it_accepts_a_ttl_without_a_value(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True) as cluster:
        cluster.start()
        leader, _, follower = cluster.members
        make_leader(cluster, leader)
        cluster.links.split([leader.name], [follower.name])
        assert leader.request("PUT", "/v2/keys/k?value=held").status == 201

        update = asking.begin(follower.client_port, "PUT", "/v2/keys/k", "ttl=100")
        assert follower.request("GET", "/v2/keys/k?quorum=false").status == 404
        cluster.links.heal()

        response = asking.finish(update)
        assert asking.error_of(response) == (400, 210)
        assert "refresh=true" in response.json()["cause"]
        assert leader.request("GET", "/v2/raw/k").body == b"held"


def add_role(member, name):
    headers = {"Content-Type": "application/json"}
    body = json.dumps({"role": name})
    response = asking.ask(member.client_port, "PUT", f"/v2/auth/roles/{name}", body, headers)
    assert response.status == 201


def test_a_change_is_dropped_if_its_client_leaves_while_the_member_catches_up(tmp_path):
    """The client may have made a newer change elsewhere, which a late one would undo."""
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True) as cluster:
        cluster.start()
        leader, _, follower = cluster.members
        make_leader(cluster, leader)
        role_path = "/v2/auth/roles/kept"
        add_role(leader, "kept")
        cluster.links.split([leader.name], [follower.name])
        changes = [
            asking.begin(follower.client_port, "PUT", "/v2/keys/k", "ttl=100"),
            asking.begin(follower.client_port, "DELETE", role_path),
        ]
        for change in changes:
            follower.request("GET", "/version")  # the member has read the change by now
            change.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            change.close()
        follower.request("GET", "/version")
        cluster.links.heal()

        assert follower.request("GET", "/v2/keys/?quorum=true").status == 200
        add_role(follower, "later")
        statuses = [follower.request("GET", path).status for path in ("/v2/keys/k", role_path)]
        assert statuses == [404, 200]
