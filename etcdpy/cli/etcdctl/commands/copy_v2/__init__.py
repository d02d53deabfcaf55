"""`copy-v2`: copies a subtree of the v2 store into v3 keys. It never writes to v2."""
