"""The memory that a process may use, and the default size of the value cache that follows it."""

import os
from pathlib import Path

import pytest

from etcdpy.base.system import memory
from etcdpy.server.settings.config import Config
from tests.base.system.cgroup_files import CGROUP_V1_MOUNTS, CGROUP_V2_MOUNTS, write

MIB = 1024**2
GIB = 1024**3
#: What cgroup v1 reports for a group without a limit.
UNLIMITED = "9223372036854771712\n"


@pytest.fixture(autouse=True)
def _machine_of_64_gib(monkeypatch: pytest.MonkeyPatch) -> None:
    values = {"SC_PHYS_PAGES": 64 * GIB // 4096, "SC_PAGE_SIZE": 4096}
    monkeypatch.setattr(os, "sysconf", values.get)


def test_physical_memory_is_the_limit_without_cgroups(tmp_path: Path) -> None:
    assert memory.find_usable_bytes(tmp_path) == 64 * GIB


def test_the_limit_is_unknown_if_the_system_reports_none(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sysconf", {"SC_PHYS_PAGES": -1, "SC_PAGE_SIZE": 4096}.get)
    assert memory.find_usable_bytes(tmp_path) is None


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ({"pod/app/memory.max": "max"}, 64 * GIB),
        ({"pod/app/memory.max": GIB}, GIB),
        ({"pod/app/memory.max": 100 * GIB}, 64 * GIB),
        ({"pod/app/memory.max": 2 * GIB, "pod/memory.max": GIB}, GIB),
        ({"pod/app/memory.max": 2 * GIB, "pod/app/memory.high": GIB}, GIB),
        ({"pod/other/memory.max": GIB}, 64 * GIB),
    ],
)
def test_the_lowest_limit_of_cgroup_v2_applies(
    tmp_path: Path, limits: dict[str, object], expected: int
) -> None:
    files = {
        "proc/self/cgroup": "0::/pod/app\n",
        "proc/self/mountinfo": CGROUP_V2_MOUNTS.format(begin="/"),
    }
    files |= {f"sys/fs/cgroup/{name}": f"{limit}\n" for name, limit in limits.items()}
    assert memory.find_usable_bytes(write(tmp_path, files)) == expected


def test_the_lowest_limit_of_cgroup_v1_applies(tmp_path: Path) -> None:
    files = {
        "proc/self/cgroup": "5:memory:/pod/app\n4:cpu,cpuacct:/other\n0::/\n",
        "proc/self/mountinfo": CGROUP_V1_MOUNTS.format(begin="/"),
        "sys/fs/cgroup/memory/memory.limit_in_bytes": UNLIMITED,
        "sys/fs/cgroup/memory/pod/memory.limit_in_bytes": f"{GIB}\n",
        "sys/fs/cgroup/memory/pod/app/memory.limit_in_bytes": UNLIMITED,
    }
    assert memory.find_usable_bytes(write(tmp_path, files)) == GIB


@pytest.mark.parametrize(
    ("usable_bytes", "expected"), [(64 * GIB, 256 * MIB), (GIB, 128 * MIB), (None, 256 * MIB)]
)
def test_the_default_cache_is_an_eighth_of_memory_up_to_256_mib(
    monkeypatch: pytest.MonkeyPatch, usable_bytes: int | None, expected: int
) -> None:
    monkeypatch.setattr(memory, "find_usable_bytes", lambda: usable_bytes)
    assert Config().effective_value_cache_bytes() == expected


@pytest.mark.parametrize("size_bytes", [0, 1, 100 * GIB])
def test_a_given_cache_size_is_used_as_it_is(size_bytes: int) -> None:
    assert Config(value_cache_bytes=size_bytes).effective_value_cache_bytes() == size_bytes
