"""The command line selects the parts and their duration."""

import pytest

from benchmarks.plan import PARTS, Plan, parse

pytestmark = pytest.mark.soak


def plan_of(*arguments: str) -> Plan:
    return parse([*arguments, "--server", "etcdpy"])


def test_everything_is_run_unless_parts_are_named() -> None:
    assert plan_of().parts == PARTS
    assert plan_of("--only", "curl", "--only", "calls").parts == ("curl", "calls")


def test_the_duration_of_each_run_can_be_set() -> None:
    assert plan_of("--seconds", "9").seconds == 9
    assert plan_of("--quick").rounds == 1


def test_an_unknown_part_is_rejected(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        plan_of("--only", "nothing")
    assert "nothing" in capsys.readouterr().err
