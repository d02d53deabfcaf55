"""Deliberate defects, like those found in real systems, which the tests must catch.

Most modules hold the defects of one component, and `harness` injects and removes them. `python -m
tests.simulation.mutants` prints the first check that catches each mutant. A mutant that survives
shows a gap in the tests.

The golden files in `tests/consensus/data` run first. Then simulator runs of 600 actions alternate
with random v3 histories, for up to 200 seeds. Situations that random seeds rarely reach have a
scripted scenario (`tests/simulation/directed.py`) or a dedicated test. Mutants of admission run
against its unit tests.
"""
