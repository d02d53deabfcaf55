"""A busy pure Python member recommends the compiled build once."""

import asyncio
import logging
from pathlib import Path

import pytest

from etcdpy.base.system.process import is_compiled
from etcdpy.cli.serve import build_advice
from tests.harness.process import Kind, Member

ADVICE = "ETCDPY_COMPILE=1 pip install ."


@pytest.mark.parametrize("has_compiled_modules", [False, True])
def test_the_advice_follows_the_first_busy_period_of_a_pure_python_member(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, has_compiled_modules: bool
) -> None:
    monkeypatch.setattr(build_advice, "PERIOD_S", 0)
    monkeypatch.setattr(build_advice, "is_compiled", lambda: has_compiled_modules)
    caplog.set_level(logging.INFO, "etcdpy.etcdmain")
    # Each clock is read before and after a period: idle, almost busy, busy, busy.
    cpu_s = iter([0, 1, 1, 75, 75, 165, 165, 265])
    wall_s = iter([0, 100, 100, 200, 200, 300, 300, 400])
    asyncio.run(build_advice.recommend_compiled_build(cpu_s.__next__, wall_s.__next__))
    assert ["90% of a core" in text for text in caplog.messages] == (
        [] if has_compiled_modules else [True]
    )


@pytest.mark.skipif(is_compiled(), reason="only pure Python gives the advice")
def test_a_member_process_logs_the_advice_once_and_keeps_serving(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        # Any use of the CPU counts as busy, and a period is one iteration of the event loop.
        for name in ("BUSY_PERCENT", "PERIOD_S"):
            member.constants[f"{build_advice.__name__}.{name}"] = 0
        member.start().wait_for_log(ADVICE)
        assert member.request("PUT", "/v2/keys/a?value=1").status == 201
        member.stop()
        assert member.log_text().count(ADVICE) == 1
