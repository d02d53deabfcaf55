"""Metric names follow Prometheus' conventions, except those copied from etcd."""

import re
from typing import Any

from etcdpy.server.monitoring.metrics.engine import ENGINE
from etcdpy.server.monitoring.metrics.etcd import ETCD
from etcdpy.server.monitoring.metrics.exposition import Kind, Metric
from etcdpy.server.monitoring.metrics.own import ETCDPY
from tests.harness.batching import parametrize_batched

ALL = [*ETCD, *ETCDPY]
_NAME = re.compile(r"[a-z][a-z0-9_]*")


def test_no_name_is_used_twice() -> None:
    assert len({row.name for row in ALL}) == len(ALL)


@parametrize_batched("family", ALL)
def test_a_family_is_complete(family: Metric[Any]) -> None:
    assert _NAME.fullmatch(family.name)
    assert family.help
    assert (family.buckets is not None) == (family.kind is Kind.HISTOGRAM)
    assert len(set(family.labels)) == len(family.labels)


@parametrize_batched("family", (*ETCDPY, *ENGINE))
def test_our_own_metrics_follow_the_naming_conventions(family: Metric[Any]) -> None:
    assert family.name.startswith("etcdpy_")
    assert family.name.endswith("_total") == (family.kind is Kind.COUNTER)
    assert family.help.endswith(".")


@parametrize_batched("family", ETCD)
def test_etcds_metrics_are_always_exported(family: Metric[Any]) -> None:
    assert re.match(r"etcd_|process_|os_", family.name)
    assert not family.is_extensive
