"""Tests of `etcdpy.mvcc.watch`."""
