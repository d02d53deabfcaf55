"""Tests of `etcdpy.server.v3.maintenance`."""
