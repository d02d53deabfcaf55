"""Real members at their limits of memory, size and load."""
