"""Deliberate defects, like those found in real systems, which the tests must catch.

Most modules hold the defects of one component, and `harness` injects and removes them. `python -m
tests.simulation.mutants` prints the first check that catches each mutant. A mutant that survives
shows a gap in the tests.
"""
