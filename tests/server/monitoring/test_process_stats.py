"""The process metrics agree with what the operating system reports."""

import resource
import socket
import time
from pathlib import Path

import psutil
import pytest

from etcdpy.server.monitoring import process_stats


def test_memory_and_start_time_match_the_systems() -> None:
    reference = psutil.Process()
    resident = process_stats.find_resident_bytes()
    virtual = process_stats.find_virtual_bytes()
    assert resident == pytest.approx(reference.memory_info().rss, rel=0.2)
    assert virtual == pytest.approx(reference.memory_info().vms, rel=0.2)
    started_s = process_stats.find_start_s()
    assert started_s == pytest.approx(reference.create_time(), abs=2)
    assert started_s is not None
    assert started_s < time.time()


def test_the_start_time_never_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Alerts count its changes as restarts, so clock adjustments and jitter must not move it."""
    first = process_stats.find_start_s()
    now_s = time.time()
    monkeypatch.setattr(time, "time", lambda: now_s + 100)
    assert process_stats.find_start_s() == first


@pytest.mark.parametrize("uptime", [None, "12.34 5.00"])
def test_start_time_and_memory_do_not_depend_on_proc_uptime(
    uptime: str | None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The uptime is the container's own under lxcfs, and is missing with `ProcSubset=pid`."""
    own = tmp_path / "self"
    own.mkdir()
    (own / "stat").write_bytes(Path("/proc/self/stat").read_bytes())
    if uptime is not None:
        (tmp_path / "uptime").write_text(uptime)
    monkeypatch.setattr(process_stats, "_PROC", own)
    process_stats.find_start_s.cache_clear()
    assert process_stats.find_resident_bytes() is not None
    assert process_stats.find_start_s() == pytest.approx(psutil.Process().create_time(), abs=2)


def test_an_open_descriptor_is_counted() -> None:
    before = process_stats.find_descriptor_count()
    with socket.socket():
        after = process_stats.find_descriptor_count()
    assert before is not None
    assert after == before + 1


def test_cpu_time_increases() -> None:
    before_s = process_stats.cpu_s()
    sum(range(100_000))
    assert process_stats.cpu_s() > before_s


def test_limits_match_the_systems() -> None:
    assert process_stats.descriptors_max() == resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    limit = resource.getrlimit(resource.RLIMIT_AS)[0]
    assert process_stats.virtual_bytes_max() == (2**64 - 1 if limit < 0 else limit)


def test_a_system_without_proc_omits_some_metrics(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process_stats, "_PROC", Path("/nonexistent/self"))
    monkeypatch.setattr(process_stats, "_DESCRIPTORS", "/nonexistent/fd")
    process_stats.find_start_s.cache_clear()
    assert process_stats.find_resident_bytes() is None
    assert process_stats.find_start_s() is None
    process_stats.find_start_s.cache_clear()
    assert process_stats.find_descriptor_count() is None
