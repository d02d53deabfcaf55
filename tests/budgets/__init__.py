"""Limits for the work that a member does per request, counted instead of timed.

The test runs a member with mutual TLS and stopped clocks, and counts the function calls and
bytecodes on its event loop for a Put, a Range, Kubernetes' Txn, a watch event, a batch of 16
watched Txns, and v2's PUT, GETs and long poll. It fails if a count exceeds
`tests/budgets/baseline.json` by more than 10 %, and names the packages that grew. Bytecodes are
compared only on Python 3.14. The counts leave out work inside libraries, copying, timers and
replication to peers; `make bench ARGS='--only kubernetes'` measures those too.
"""
