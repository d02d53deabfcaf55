"""Members on small disks of their own, and what a client sees of them when those fill up."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

import etcdpy
from tests.harness.deadlines import DEADLINE_S
from tests.harness.loop_disk import LoopDisk, open_or_skip
from tests.harness.metrics import metrics
from tests.harness.process import Member, wait_until

MIB = 1 << 20
#: The member's waits, shortened. Each is still longer than the check that it depends on.
QUICK = {
    "etcdpy.server.v3.quota_alarm.DISARM_AFTER_S": 1,
    "etcdpy.server.v3.quota_alarm.DISARM_AFTER_DISKS_S": 1,
    "etcdpy.server.engine.retention.RELEASE_INTERVAL_S": 0,
    "etcdpy.server.engine.rewriter.RETRY_S": 1,
}


@contextmanager
def on_own_disk(member: Member, size_bytes: int) -> Iterator[LoopDisk]:
    """Put the data directory of a member that has not started on a new disk."""
    with open_or_skip(member.directory, size_bytes) as disk, member:
        member.data_dir = disk.path / "data"
        member.constants = member.constants | QUICK
        yield disk


def client_of(member: Member) -> etcdpy.Client:
    """Return a client that uses only this member."""
    return etcdpy.Client(member.client_url, timeout=DEADLINE_S)


def key_of(number: int) -> str:
    return f"key/{number:06}"


def value_of(number: int, size_bytes: int) -> bytes:
    return (b"%08d" % number) * (size_bytes // 8)


def put_all(member: Member, numbers: range, size_bytes: int) -> dict[bytes, bytes]:
    """Write keys until the member rejects one for lack of space; return the acknowledged ones."""
    acknowledged = {}
    with client_of(member) as client:
        for number in numbers:
            try:
                client.put(key_of(number), value_of(number, size_bytes))
            except etcdpy.NoSpaceError:
                break
            acknowledged[key_of(number).encode()] = value_of(number, size_bytes)
    return acknowledged


def read_all(member: Member) -> dict[bytes, bytes]:
    """Return the keys that `put_all` has written, with a linearizable read."""
    with client_of(member) as client:
        return {kv.key: kv.value for kv in client.get_prefix("key/")}


def delete_and_compact(member: Member, keys: dict[bytes, bytes], kept_every: int) -> None:
    """Delete all but one in `kept_every` keys, also from `keys`. Every file retains some."""
    names = sorted(keys)
    with client_of(member) as client:
        for start in range(0, len(names), kept_every):
            if gone := names[start + 1 : start + kept_every]:
                client.delete_range(gone[0], gone[-1] + b"\0")
                for name in gone:
                    del keys[name]
        client.compact(client.maintenance.status().revision)


def gauge(member: Member, name: str, label: str = "") -> float:
    return metrics(member.client_url).get((name, label), 0.0)


def await_reserve(member: Member, size_bytes: int = 4 * MIB, volume: str = "data") -> None:
    """Wait until the member's disk reserve has this size."""
    is_there = lambda: gauge(member, "etcdpy_disk_reserve_bytes", volume) >= size_bytes  # noqa: E731
    wait_until(is_there, DEADLINE_S, f"{member.name} has a reserve")


def await_full(member: Member, *, is_full: bool = True) -> None:
    is_reached = lambda: gauge(member, "etcdpy_disk_full") == is_full  # noqa: E731
    wait_until(is_reached, DEADLINE_S, f"etcdpy_disk_full is {is_full:d} on {member.name}")


def has_alarm(member: Member) -> bool:
    with client_of(member) as client:
        return bool(client.maintenance.alarms())


def put_v2(member: Member, key: str = "probe", value: str = "") -> int:
    """Return the etcd error code of a v2 write, 0 if it succeeded."""
    response = member.request("PUT", f"/v2/keys/{key}", {"value": value}, DEADLINE_S)
    return int(response.json().get("errorCode", 0))


def assert_writes_stop(member: Member) -> None:
    """Wait for the alarm, and check that both APIs reject writes."""
    wait_until(lambda: has_alarm(member), DEADLINE_S, "NOSPACE is raised")
    wait_until(lambda: put_v2(member) == 120, DEADLINE_S, "v2 writes are rejected")
    with client_of(member) as client, pytest.raises(etcdpy.NoSpaceError):
        client.put("probe", "")


def assert_writes_resume(member: Member) -> None:
    """Wait until the alarm has cleared by itself, and check that both APIs accept writes."""
    await_full(member, is_full=False)
    wait_until(lambda: not has_alarm(member), DEADLINE_S, "NOSPACE is cleared")
    wait_until(lambda: put_v2(member) == 0, DEADLINE_S, "v2 writes are accepted")
    with client_of(member) as client:
        client.put("probe", "")


def used_bytes(directory: Path) -> int:
    """Return the size of a directory's files, without the reserve."""
    while True:
        try:
            paths = (path for path in directory.rglob("*") if path.suffix != ".reserve")
            return sum(path.stat().st_size for path in paths)
        except FileNotFoundError:  # the member has removed a file
            continue
