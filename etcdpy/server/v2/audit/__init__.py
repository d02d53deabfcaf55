"""Records HTTP requests in the audit log.

`keys` records the keys API, whose errors and events it needs. `routes` sees every other response of
the client port, so a new route is recorded without further work.
"""
