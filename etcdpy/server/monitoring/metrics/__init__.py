"""Prometheus metrics. Each is defined by its name, its help and a function that reads it.

Components keep their counters as plain integers and cheap histograms, which are read when
`/metrics` is scraped. Run `make schema` after a change, to update the manual's list.
"""
