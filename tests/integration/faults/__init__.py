"""Real members under crashes, stalls, partitions and wrong clocks, and the checkers of that."""
