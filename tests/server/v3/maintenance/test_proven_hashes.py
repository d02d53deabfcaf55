"""The corruption check reaches a peer whenever a stream does, with the same proofs."""

import pytest

from etcdpy import Client
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.forged_log import forge_log_value
from tests.harness.process import ROOT, Kind
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("case", ["peer without the token", "previous peer", "previous leader"])
def test_a_leader_with_a_token_finds_the_peer_that_differs(tmp_path, case):
    token = tmp_path / "token"
    token.write_text("0123456789abcdef" * 4)
    token_flag = f"--join-token-file={token}"
    options = (token_flag, "--auto-repair", "--corrupt-check-time=200ms")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options, steady=True) as cluster:
        if case == "previous leader":
            for member in cluster.members:
                member.sources = unpack_release(PREVIOUS)
        leader = cluster.start().leader()
        wrong = cluster.followers()[0]
        with Client(wrong.client_url, timeout=DEADLINE_S) as client:
            client.put("key", "<right>")
        wrong.stop()
        forge_log_value(wrong, b"<right>", b"<wrong>")
        wrong.sources = unpack_release(PREVIOUS) if case == "previous peer" else ROOT
        if case == "peer without the token":
            wrong.options = tuple(option for option in wrong.options if option != token_flag)
        wrong.launch()
        leader.wait_for_log(f"differs on member {wrong.id}", deadline_s=DEADLINE_S)
