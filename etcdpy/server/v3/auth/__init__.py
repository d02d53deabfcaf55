"""The Auth service, and authentication helpers for the other services."""
