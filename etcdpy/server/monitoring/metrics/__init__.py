"""Prometheus metrics. Each is defined by its name, its help and a function that reads it."""
