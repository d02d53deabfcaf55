"""Compares ordinary use of a candidate with that of earlier releases: `make compare`.

`cases` draws a case from a seed, `deployments` runs it on one version, and `verdicts` repeats and
judges the runs. The clients and their links are roles of the Go program in this folder.
"""
