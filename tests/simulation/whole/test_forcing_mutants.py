"""The simulator notices a `--force-new-cluster` that acts at every start."""

import re

import pytest

from tests.simulation.whole.launch import BROKEN, simulate

#: No start heeds the record of the one before it.
FORGETFUL = """
from etcdpy.server.start import decision
decision.is_chosen = lambda settings, _: settings.has_force_flag
"""


@pytest.mark.soak
def test_the_checker_notices_a_flag_that_acts_again():
    run = simulate("forcing.a_flag_that_stays_acts_once", program=("-c", BROKEN.format(FORGETFUL)))
    assert re.search("was forced again|does not serve after", run.stdout), run
