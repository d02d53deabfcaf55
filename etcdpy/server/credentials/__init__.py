"""Password hashing and checking for both APIs, and authentication tokens for v3."""
