"""Cluster administration: `member`, `endpoint`, `alarm`, `defrag`, `downgrade` and `check`."""
