"""Start-up: prepares a member from its settings and data directory, before Raft starts.

`member_or_proxy` determines the role of the process, `tls_setup` builds its TLS configuration, and
`file_permissions` warns about files that other users can access.

`bootstrap` creates or loads the member's store, as `server.start` has decided. `initial_cluster`
finds the initial members, in the settings or through `server.discovery`. `joining` queries
running members, and `url_comparison` compares peer URLs. On a restart, `loading` reads the data,
`admission_state` finds out whether the store has been admitted, and `force_new_cluster` implements
the flag of that name. `new_history` bumps a forced store.
"""
