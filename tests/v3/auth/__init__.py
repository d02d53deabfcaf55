"""Tests of `etcdpy.v3.auth`."""
