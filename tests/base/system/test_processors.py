"""The processors that a process may use, by affinity and by the control groups around it."""

import os
from pathlib import Path

import pytest

from etcdpy.base.system.processors import usable_count
from tests.base.system.cgroup_files import FIRST, SECOND, write


@pytest.fixture(autouse=True)
def _large_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _pid: set(range(16)))


def test_affinity_counts_where_nothing_else_is_known(tmp_path: Path) -> None:
    assert usable_count(tmp_path) == 16


def test_where_there_is_no_affinity_it_is_the_machines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(os, "sched_getaffinity")
    assert usable_count(tmp_path) == 64


@pytest.mark.parametrize(
    ("limit", "count"),
    [("200000 100000", 2), ("250000 100000", 2), ("50000 100000", 1), ("max 100000", 16)],
)
def test_a_limit_of_the_container_counts(tmp_path: Path, limit: str, count: int) -> None:
    files = {
        "proc/self/cgroup": "0::/\n",
        "proc/self/mountinfo": SECOND.format(begin="/"),
        "sys/fs/cgroup/cpu.max": f"{limit}\n",
    }
    assert usable_count(write(tmp_path, files)) == count


def test_the_tightest_of_nested_groups_counts(tmp_path: Path) -> None:
    groups = "sys/fs/cgroup/system.slice"
    files = {
        "proc/self/cgroup": "0::/system.slice/etcdpy.service\n",
        "proc/self/mountinfo": SECOND.format(begin="/"),
        f"{groups}/cpu.max": "300000 100000\n",
        f"{groups}/etcdpy.service/cpu.max": "800000 100000\n",
    }
    assert usable_count(write(tmp_path, files)) == 3


@pytest.mark.parametrize("begin", ["/", "/docker/0a1b"])
def test_so_do_limits_of_the_first_version(tmp_path: Path, begin: str) -> None:
    """A container's mount may begin at its own group, which is called by its name outside."""
    group = "sys/fs/cgroup/cpu,cpuacct" + ("/docker/0a1b" if begin == "/" else "")
    files = {
        "proc/self/cgroup": "5:memory:/x\n4:cpu,cpuacct:/docker/0a1b\n1:name=systemd:/\n0::/\n",
        "proc/self/mountinfo": FIRST.format(begin=begin),
        f"{group}/cpu.cfs_quota_us": "400000\n",
        f"{group}/cpu.cfs_period_us": "100000\n",
        "sys/fs/cgroup/cpu,cpuacct/unlimited/cpu.cfs_quota_us": "-1\n",
    }
    assert usable_count(write(tmp_path, files)) == 4
