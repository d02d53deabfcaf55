"""Only a command that has worked for long hides its objects from the garbage collector."""

import time
from itertools import count

import pytest

from etcdpy.cluster.apply import applier
from tests.cluster.apply.fixture import ApplyFixture


@pytest.mark.interpreted
@pytest.mark.parametrize(("turns", "freeze_count"), [(2, 0), (8, 0), (9, 2)])
def test_a_command_freezes_only_after_it_has_used_much_time(monkeypatch, turns, freeze_count):
    freezes = []
    clock = count(0, applier.LONG_COMMAND_S / 6.5).__next__
    monkeypatch.setattr(applier, "thread_time", clock)
    monkeypatch.setattr(applier, "freeze_existing_objects", lambda: freezes.append(None))
    fixture = ApplyFixture()
    futures = [fixture.note(text, turns) for text in (b"a", b"b")]
    fixture.commit()
    while not futures[-1].done():
        fixture.turn()
    assert len(freezes) == freeze_count


@pytest.mark.interpreted
def test_time_without_a_cpu_does_not_count(monkeypatch):
    freezes = []
    fixture = ApplyFixture()
    apply = fixture.ledger.apply

    def apply_late(command, position):
        time.sleep(applier.LONG_COMMAND_S)
        return apply(command, position)

    monkeypatch.setattr(fixture.ledger, "apply", apply_late)
    monkeypatch.setattr(applier, "freeze_existing_objects", lambda: freezes.append(None))
    future = fixture.note(b"a", 4)
    fixture.commit()
    while not future.done():
        fixture.turn()
    assert not freezes
