"""The operating system and the interpreter: signals, limits, clocks, syncs and threads."""
