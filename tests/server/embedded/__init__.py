"""Tests of members that run inside a Python program."""
