"""Shared utilities: errors, Go-compatible parsing and formatting, logging and URLs.

Every package may import this one, and it imports no other etcdpy package.
"""
