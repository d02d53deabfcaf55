"""Operational endpoints shared by both APIs: health, version, metrics and debug variables."""
