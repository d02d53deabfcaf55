"""Size thresholds of the source, and random data just below, at and above each."""
