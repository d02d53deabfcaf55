"""Real members decide who a caller is, and what that caller may see and do."""
