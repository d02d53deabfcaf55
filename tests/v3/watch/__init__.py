"""Tests of `etcdpy.v3.watch`."""
