"""A TTL without a value erases nothing, even at a member that has not seen the key yet."""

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
