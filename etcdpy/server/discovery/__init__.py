"""How the members of a new cluster find each other: through a v2 or v3 server, or in DNS."""
