"""Tests of `etcdpy salvage`."""
