"""The audit log: one JSON line for each write, administrative change and rejected request.

`fields` formats the parts of a line, `log.AuditLog` queues lines on the event loop, and
`file.AuditFile` writes them in a thread, and `failures` explains why that fails. The APIs decide
what to record, in `server.v2.audit` and `server.v3.audit`. A line never contains a value, a
password, a hash or a token.
"""
