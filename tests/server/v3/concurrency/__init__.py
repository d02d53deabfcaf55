"""Tests of `etcdpy.server.v3.concurrency`."""
