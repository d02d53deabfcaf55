"""Backup benchmarks: what shipping costs, and the time and memory of restores and imports.

`runner` maps each case of `--backup` to a function that takes the storage benchmarks' `Bench`.
Backups are encrypted, and go to a SeaweedFS server that shares the CPUs with the members.
"""
