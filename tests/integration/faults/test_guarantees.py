"""The simulator's scenarios that `make test` runs, so that each guarantee has a test there."""

import pytest

from tests.simulation.whole.launch import QUICK_SCENARIOS, simulate


@pytest.mark.interpreted
def test_the_quick_scenarios_hold() -> None:
    run = simulate(*QUICK_SCENARIOS)  # together, because loading the simulator takes longest
    assert run.returncode == 0, run.stdout + run.stderr
