"""Runs everything that a release must pass: `make qualify`.

`parts` lists the commands, `prerequisites` checks the machine, `runner` runs one
stage and decides whether each part passed, and `results` keeps the outcomes and formats the table.
A part must never pass because its tests did not run.
"""
