"""Tests of `etcdpy.v3.concurrency`."""
