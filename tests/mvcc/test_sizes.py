"""Random histories with sizes and counts near every threshold agree with the naive model.

A failure reports its seed, and `sized_histories.run(seed)` reproduces it.
"""

import pytest

from tests.mvcc.sized_histories import SEEDS, run


@pytest.mark.parametrize("seed", range(SEEDS))
def test_sizes_near_thresholds_survive_a_restart_and_a_backup(seed: int) -> None:
    run(seed)
