"""Tests of `etcdpy.v3.lease`."""
