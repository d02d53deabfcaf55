"""credentials: passwords, hashed and checked off the loop, for both APIs; tokens, for v3."""
