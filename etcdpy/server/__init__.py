"""A member: its APIs, settings and background work. `member` connects them."""
