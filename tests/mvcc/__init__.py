"""Recorded responses of etcd 3.5, and random operations against a naive model.

The random tests include watchers, snapshots, compactions and disk reads. The same random history on
a real etcd must give equal responses and hashes.
"""
