"""Tests of `etcdpy.mvcc.lease`."""
