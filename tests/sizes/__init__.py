"""Size thresholds of the source, and random data just below, at and above each.

The random tests, the simulator and the fault injection test choose sizes just below, at and above
each threshold, as far as their running time allows. Each of these tests ends with a restart from a
snapshot, and the v3 tests also restore a backup.
"""
