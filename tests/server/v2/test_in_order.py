"""POST to a queue whose names come from another cluster, beside a member of the last release."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cluster import Cluster
from tests.harness.process import Kind
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = pytest.mark.slow


def test_a_post_skips_the_names_that_are_taken(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=False) as cluster:
        old, *new = cluster.members
        old.sources = unpack_release(PREVIOUS)
        cluster.start()
        count = 250
        first = new[0].request("PUT", "/v2/keys/queue", {"dir": "true"}).index + count + 1
        for number in range(first, first + count):
            new[0].request("PUT", f"/v2/keys/queue/{number:020}", {"value": "imported"})

        def post(member):
            return member.request("POST", "/v2/keys/queue", {"value": "new"})

        def listing(member):
            return member.request("GET", "/v2/keys/queue?sorted=true&quorum=true").json()["node"]

        with ThreadPoolExecutor(4) as pool:
            responses = list(pool.map(post, new * 2))
        assert [response.status for response in responses] == [201] * 4
        nodes = listing(old)["nodes"]
        assert [node["value"] for node in nodes] == ["imported"] * count + ["new"] * 4
        assert all(node["key"] == f"/queue/{node['createdIndex']:020}" for node in nodes[count:])
        assert all(listing(member)["nodes"] == nodes for member in new)
        versions = {member.request("GET", "/version").body for member in cluster.members}
        assert len(versions) == 1
