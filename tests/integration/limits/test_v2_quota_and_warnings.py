"""v2's default quota, and the warnings for operators who may not know that v2 is served."""

import pytest

from tests.harness.auth_requests import etcdctl, succeed
from tests.harness.cluster import Cluster
from tests.harness.process import ROOT, Kind, Member
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

QUOTA_BYTES = 100_000
QUOTA = f"--quota-backend-bytes={QUOTA_BYTES}"


def is_limited(member):
    """Fill v2 up to the quota, and return whether the next write is rejected."""
    member.request("PUT", "/v2/keys/large", {"value": "x" * QUOTA_BYTES})
    response = member.request("PUT", "/v2/keys/large", {"value": "x" * (QUOTA_BYTES + 1)})
    assert response.status == 200 or response.json()["errorCode"] == 120, response
    assert member.request("DELETE", "/v2/keys/large").status == 200
    return response.status != 200


def restart(member, *options):
    member.kill()
    member.options = options
    member.sources = ROOT
    member.start()


@pytest.mark.parametrize("quota", [QUOTA, "--quota-keys=3"])
def test_a_lock_can_be_renewed_at_a_full_quota(tmp_path, quota):
    with Member(Kind.ETCDPY, tmp_path, quota) as member:
        member.start()

        def code_of(query):
            return member.request("PUT", f"/v2/keys/{query}").json().get("errorCode", 0)

        assert code_of("locks/a?value=me&ttl=600") == 0
        member.request("PUT", "/v2/keys/large", {"value": "x" * QUOTA_BYTES})
        codes = {
            "new?value=": 120,
            "locks/a?value=you": 120,
            "locks/a?value=you&prevValue=me": 120,
            "locks/a?value=me&ttl=600": 0,
            "locks/a?value=me&ttl=600&prevValue=me": 0,
            "locks/a?value=me&ttl=600&prevExist=true": 0,
            "locks?dir=true&ttl=600&prevExist=true": 0,
            "locks/a?value=he&prevValue=he": 101,
            "locks/a?value=he&prevExist=false": 105,
            "locks/lost?value=me&prevValue=me": 100,
            "locks/a?value=I": 0,
        }
        assert {query: code_of(query) for query in codes} == codes


@pytest.mark.slow
def test_a_new_cluster_and_its_joiners_limit_v2_by_default(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1, QUOTA) as cluster:
        (founder,) = cluster.members
        cluster.start()
        assert is_limited(founder)
        metrics = founder.request("GET", "/metrics").body.decode()
        assert f'etcdpy_limit{{flag="quota-bytes"}} {QUOTA_BYTES}' in metrics
        restart(founder, QUOTA, "--quota-bytes=0")
        assert not is_limited(founder)
        restart(founder, QUOTA)
        assert is_limited(founder)
        joiner = cluster.add().start()
        assert is_limited(joiner)


def test_the_previous_release_keeps_the_default_after_a_join_and_a_rollback(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1, QUOTA) as cluster:
        (founder,) = cluster.members
        cluster.start()
        joiner = cluster.add()
        joiner.sources = unpack_release(PREVIOUS)
        assert is_limited(joiner.start())
        founder.stop()
        founder.sources = unpack_release(PREVIOUS)
        assert is_limited(founder.start())


def test_a_restored_cluster_is_limited(tmp_path):
    backup = tmp_path / "backup.db"
    with Member(Kind.ETCDPY, tmp_path / "first") as member:
        succeed(member.start(), "snapshot", "save", backup)
    with Member(Kind.ETCDPY, tmp_path / "second", QUOTA) as restored:
        succeed(
            restored,
            *("snapshot", "restore", backup, f"--data-dir={restored.data_dir}"),
            *(f"--name={restored.name}", f"--initial-cluster={restored.initial_cluster}"),
            f"--initial-advertise-peer-urls={restored.peer_url}",
        )
        assert is_limited(restored.start())


@pytest.mark.live
def test_etcdctl_prints_no_v2_warnings_against_real_etcd(tmp_path):
    with Member(Kind.ETCD, tmp_path) as etcd:
        etcd.start()
        succeed(etcd, "user", "add", "root:pw", api="2")
        assert etcdctl(etcd, "auth", "enable", api="2") == (0, "Authentication Enabled\n", "")
        assert etcdctl(etcd, "snapshot", "save", tmp_path / "backup.db")[::2] == (0, "")
