"""The shape of the code, and the manual against the code."""
