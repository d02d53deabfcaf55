"""How real members found, join, restart, are forced, and stop."""
