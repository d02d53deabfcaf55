"""Deliberate defects, like those found in real systems, which the tests must catch.

Most modules hold the defects of one component, and `harness` injects and removes them. `python -m
tests.simulation.mutants` prints what caught each mutant: a transcript, or the simulator, with the
number of seeds and the invariant. A mutant that survives shows a gap in the tests.
"""
