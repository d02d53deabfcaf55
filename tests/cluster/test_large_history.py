"""More history than a member keeps in memory: on a nearly full disk, and on a minimal Python."""

from pathlib import Path
from typing import Any

import grpc
import pytest

from tests.conformance.v3.player import Player, messages_of, path_of
from tests.harness.optional_names import WITHOUT_OPTIONAL
from tests.harness.prelude import PreludeMember
from tests.harness.process import Kind, Member

#: Together more than the 64 MiB of history that stay in memory.
LARGE_COUNT, LARGE_BYTES = 72, 1 << 20
#: The newest revisions always stay in memory, so the large ones must be older than these.
SMALL_COUNT = 150
#: The snapshot is taken when the large values are old enough.
FLAGS = ("--snapshot-count", str(LARGE_COUNT + SMALL_COUNT - 10))

NEARLY_FULL = """
    import os

    def statvfs(path, original=os.statvfs):
        found = list(original(path))
        found[3] = found[4] = (60 << 20) // found[1]
        return os.statvfs_result(found)

    os.statvfs = statvfs
"""


def ask(player: Player, method: str, **fields: Any) -> Any:
    request, response = messages_of(method)
    return response.FromString(player.ask(path_of(method), request(**fields).SerializeToString()))


def value_at(revision: int) -> bytes:
    return bytes([revision]) * LARGE_BYTES


def write_history(member: Member) -> int:
    """Write the history, wait for a snapshot of it, and return the last revision."""
    with Player(member.client_url) as player:
        for revision in range(2, 2 + LARGE_COUNT):
            ask(player, "KV/Put", key=b"large", value=value_at(revision))
        for _ in range(SMALL_COUNT):
            last = ask(player, "KV/Put", key=b"small").header.revision
    member.wait_for_log("saved snapshot at index", deadline_s=60)
    return last


def assert_readable(member: Member, first: int) -> None:
    with Player(member.client_url) as player:
        for revision in (first, first + 1, 1 + LARGE_COUNT):
            (found,) = ask(player, "KV/Range", key=b"large", revision=revision).kvs
            assert found.value == value_at(revision)


def compact_and_defragment(member: Member, revision: int) -> int:
    """Return the size of the keys afterwards."""
    with Player(member.client_url) as player:
        ask(player, "KV/Compact", revision=revision, physical=True)
        ask(player, "Maintenance/Defragment")
        with pytest.raises(grpc.RpcError, match="has been compacted"):
            ask(player, "KV/Range", key=b"large", revision=revision - 1)
        return ask(player, "Maintenance/Status").dbSize


def test_a_nearly_full_disk_stops_neither_compaction_nor_a_restart(tmp_path: Path) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path, *FLAGS) as member:
        member.prelude = NEARLY_FULL
        last = write_history(member.start())
        assert compact_and_defragment(member, 4) < (LARGE_COUNT - 1) * LARGE_BYTES
        member.kill()
        assert_readable(member.start(), 4)
        assert compact_and_defragment(member, last) < 2 * LARGE_BYTES
        assert "Traceback" not in member.log_path.read_text()


def test_a_member_runs_without_the_optional_names(tmp_path: Path) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path, *FLAGS) as member:
        member.prelude = WITHOUT_OPTIONAL
        write_history(member.start())
        assert_readable(member, 2)
        assert member.request("GET", "/metrics").status == 200
        member.kill()
        assert_readable(member.start(), 2)
        with Player(member.client_url) as player:
            assert ask(player, "Maintenance/HashKV").hash
        assert member.stop() < 0
        assert "Traceback" not in member.log_path.read_text()
