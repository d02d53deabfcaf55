"""The cluster of `etcdpy init` is measured on each server, and a rejected request is no result."""

import shutil

import pytest

from benchmarks import production
from benchmarks.contenders import Contender
from benchmarks.plan import parse
from benchmarks.samples import rows
from tests.harness.process import Kind, ServerError

pytestmark = [pytest.mark.soak, pytest.mark.skipif(not shutil.which("wrk"), reason="needs wrk")]


def test_each_server_is_measured_and_its_data_is_removed(tmp_path):
    cases = ("--case=curl", "--case=rest", "--case=etcdctl")
    plan = parse(["--only=production", "--quick", f"--directory={tmp_path}", *cases])
    assert [tuple(row.values) for row in rows(production.measure(plan))] == [plan.kinds] * 8
    assert list(tmp_path.iterdir()) == []


def test_a_rejected_request_ends_each_load(tmp_path, monkeypatch):
    with production.InitCluster(Contender("etcdpy", Kind.ETCDPY), tmp_path) as cluster:
        cluster.start(has_password=True)
        follower = cluster.follower()
        monkeypatch.setattr(cluster, "follower", lambda: follower)
        monkeypatch.setattr(cluster, "_login", ())
        for case in production.CASES:
            with pytest.raises(ServerError, match=r"401|errors="):
                cluster.rate(case, 1)
        with pytest.raises(ServerError, match="user name is empty"):
            cluster.etcdctl_ms()
