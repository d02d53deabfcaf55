"""A member that is about to be promoted, or to stop, does not report ready."""

import asyncio
from types import SimpleNamespace
from unittest import mock

import pytest

from etcdpy.cli.serve import member_readiness


@pytest.mark.parametrize(
    ("own", "size", "waits"),
    [
        ("voter", 3, False),
        ("manual", 3, False),
        ("managed", 1, False),
        ("managed", 2, True),
        ("managed", 0, True),
        ("removed", 1, True),
    ],
)
def test_it_waits_until_it_is_settled(monkeypatch, own, size, waits):
    def member(id_, kind):
        return SimpleNamespace(id=id_, is_learner=kind != "voter", is_managed=kind != "manual")

    first = [member(1, "voter"), member(3 if own == "removed" else 2, own)]
    fake = mock.Mock(sleep=mock.AsyncMock())
    fake.list_members.side_effect = [first, [member(2, "voter")]]
    fake.cluster_size.return_value = size
    monkeypatch.setattr(member_readiness, "stored_membership", fake)
    monkeypatch.setattr(member_readiness, "sleep", fake.sleep)
    monkeypatch.setattr(member_readiness, "notify_systemd", fake.notify)
    asyncio.run(member_readiness.notify_when_settled(None, 2))
    assert (fake.sleep.await_count, fake.notify.call_count) == (waits, 1)
