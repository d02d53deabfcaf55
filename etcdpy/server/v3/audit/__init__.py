"""Records v3 requests in the audit log.

`proposals` records each command that this member proposes when its outcome is known, whether or not
the client still waits. `calls` records the calls that end without a proposal: rejections, logins,
membership changes, locks and elections. `operations` says which method is which.
"""
