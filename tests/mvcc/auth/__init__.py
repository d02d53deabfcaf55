"""Tests of `etcdpy.mvcc.auth`."""
