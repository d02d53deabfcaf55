"""Argument parsing: the command tables, contexts and hints for v2 syntax."""
