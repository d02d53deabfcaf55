"""Tests of `etcdpy verify`."""
