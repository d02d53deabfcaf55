"""The v2 auth API, and the limits that permissions put on requests. `server.access` has the rules.

`handlers` serves `/v2/auth`, and `changes` writes users and roles. `confinement` keeps a request
within its permission, and `open_watches` ends the watches that lose theirs.
"""
