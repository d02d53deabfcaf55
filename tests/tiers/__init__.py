"""Divides the tests between `make test` and CI, by the CPU time that they take.

`measuring` records that time in `costs.txt`, which `costs` reads and writes. `selection` has the
rules, and `plugin` applies them. Soak and acceptance tests are in no tier: they have markers.
"""
