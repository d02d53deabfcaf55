"""Tests of `etcdpy.v3.maintenance`."""
