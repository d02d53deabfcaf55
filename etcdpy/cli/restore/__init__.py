"""The commands that restore or list backups. `server.restore` does the work."""
