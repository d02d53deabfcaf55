"""Tests of `etcdpy.server.v3.auth`."""
