"""Small calls of Go's client pass large writes on narrow peer links.

`tests/simulation/whole/directed/links.py` checks exact times and elections, with default timers.
"""

import json
import subprocess
from pathlib import Path

import pytest

from tests.harness import go
from tests.harness.cluster import Cluster
from tests.harness.link_proxy import Rule
from tests.harness.links import between
from tests.harness.process import Kind

pytestmark = pytest.mark.slow

NARROW = Rule(bytes_s=1_250_000)  # 20 Mbit/s for two followers


@pytest.mark.skipif(not go.has_client(), reason=go.MISSING)
@pytest.mark.timeout(go.DEADLINE_S)
def test_reads_and_renewals_pass_large_writes(tmp_path: Path) -> None:
    program = go.build(Path(__file__).with_name("narrow_links.go"), tmp_path / "narrow_links")
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True, steady=True) as cluster:
        cluster.start()
        assert cluster.links is not None
        members = cluster.leader(), cluster.followers()[0]
        pairs = between(*([member.name] for member in cluster.members))
        cluster.links.set_rules(dict.fromkeys(pairs, NARROW))
        addresses = [f"127.0.0.1:{member.client_port}" for member in members]
        result = json.loads(subprocess.check_output([program, *addresses]))
    assert result["errors"] == []
    assert max(result["read"], result["renewal"]) < result["write"] / 4, result
