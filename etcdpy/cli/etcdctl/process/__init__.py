"""Child processes and signal handling for long-running commands."""
