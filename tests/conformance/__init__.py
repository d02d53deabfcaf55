"""Compares whole servers with etcd, using third-party clients, recordings and invalid input."""
