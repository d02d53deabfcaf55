"""What an operator is told about the backup before a recovery. The log ends at 10, in term 2."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpy.server.backup.objects import CheckpointInfo
from etcdpy.server.backup.shipping import comparing

SAME = "has no write that this member lacks"
DAMAGED_MS = 10**18


@pytest.fixture
def context(monkeypatch):
    context = Mock(timeline="t2", segment=None)
    context.verify_worker.run = AsyncMock(side_effect=lambda work, *given: work(*given))
    context.replica.storage = Mock(last_index=lambda: 10, term={10: 2}.get)
    context.replica.kv_machine.store.revision = 5
    context.archive.list_timelines.return_value = ["t1", "t2"]
    monkeypatch.setattr(comparing, "find_timeline_id", lambda _: context.timeline)
    monkeypatch.setattr(comparing, "find_tip", lambda *_: Mock(segment=context.segment))
    return context


@pytest.mark.parametrize(
    ("checkpoint", "segment", "text"),
    [
        ((10, 5, 0), None, SAME),
        ((4, 2, 0), (2, 10, 5), SAME),
        ((4, 2, 0), (1, 12, 7), SAME),
        ((11, 5, 2000), None, "00:00:02Z. This member is at revision 5, so those writes may not"),
        ((11, 6, DAMAGED_MS), None, "revision 6 at 9999-12-31T23:59:59Z"),
        ((11, 6, 0), (2, 9, 4), "revision 6 at"),
        ((4, 2, 0), (2, 11, 6), "6 at 1970-01-01T00:00:03Z. This member is at revision 5."),
        ((4, 2, 0), (3, 9, 4), "revision 4 at"),
    ],
)
def test_a_backup_is_ahead_by_its_term_and_then_its_index(context, checkpoint, segment, text):
    listed = [(1, 1, 0), (2, 1, 0), checkpoint]
    context.archive.list_checkpoints.return_value = [CheckpointInfo(*row, "name") for row in listed]
    if segment:
        term, last, revision = segment
        context.segment = Mock(last=last, revision=revision, time_ms=3000)
        context.archive.get_segment.return_value.entries = [Mock(term=0), Mock(term=term)]
    is_ahead, lines = asyncio.run(comparing.compare(context))
    assert is_ahead is (text != SAME)
    assert text in lines[0]


@pytest.mark.parametrize(
    ("timeline", "error", "text"),
    [
        ("t1", None, "has the newer timeline t2"),
        ("t2", None, "has no checkpoint of this cluster"),
        ("t2", TimeoutError, "has not responded"),
    ],
)
def test_a_failed_comparison_is_a_warning(context, timeline, error, text):
    context.timeline = timeline
    context.archive.list_checkpoints = Mock(return_value=[], side_effect=error)
    is_ahead, lines = asyncio.run(comparing.compare(context))
    assert is_ahead is False
    assert lines[0].startswith("Warning: cannot compare")
    assert text in lines[0]
