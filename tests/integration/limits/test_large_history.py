"""More history than the value cache holds, on a minimal Python."""

from pathlib import Path
from typing import Any

import pytest

from tests.conformance.v3.player import Player, messages_of, path_of
from tests.harness.deadlines import DEADLINE_S
from tests.harness.optional_names import WITHOUT_OPTIONAL
from tests.harness.prelude import PreludeMember
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

LARGE_COUNT = 24
LARGE_BYTES = 1 << 20
#: The newest revisions always stay in memory, so the large ones must be older than these.
SMALL_COUNT = 150
#: The snapshot names all large values, so a restart finds them only in the version files.
FLAGS = (
    f"--snapshot-count={LARGE_COUNT + SMALL_COUNT - 10}",
    f"--value-cache-bytes={2 * LARGE_BYTES}",
)


def call(player: Player, method: str, **fields: Any) -> Any:
    request, response = messages_of(method)
    return response.FromString(player.ask(path_of(method), request(**fields).SerializeToString()))


def value_at(revision: int) -> bytes:
    return bytes([revision]) * LARGE_BYTES


def write_history(member: Member) -> int:
    """Write the history, wait for a snapshot of it, and return the last revision."""
    with Player(member.client_url) as player:
        for revision in range(2, 2 + LARGE_COUNT):
            call(player, "KV/Put", key=b"large", value=value_at(revision))
        for _ in range(SMALL_COUNT):
            last = call(player, "KV/Put", key=b"small").header.revision
    member.wait_for_log("saved snapshot at index", deadline_s=DEADLINE_S)
    return last


def assert_readable(member: Member, first: int) -> None:
    with Player(member.client_url) as player:
        for revision in (first, first + 1, 1 + LARGE_COUNT):
            (found,) = call(player, "KV/Range", key=b"large", revision=revision).kvs
            assert found.value == value_at(revision)


def test_a_member_runs_without_the_optional_names(tmp_path: Path) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path, *FLAGS) as member:
        member.prelude = WITHOUT_OPTIONAL
        write_history(member.start())
        assert_readable(member, 2)
        assert member.request("GET", "/metrics").status == 200
        member.kill()
        assert_readable(member.start(), 2)
        with Player(member.client_url) as player:
            assert call(player, "Maintenance/HashKV").hash
        assert member.stop() < 0
        assert "Traceback" not in member.log_path.read_text()
