"""Argument parsing: the command tables, flags, contexts and hints for v2 syntax."""
