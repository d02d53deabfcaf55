"""The etcd server: a member's APIs, settings and background work, and the proxies.

Each line imports only from the lines below it, and `member` connects the parts.

    embedded                    members inside another Python program
    member                      assembles, starts and stops one member
    healing, restore            self-healing; a data directory from a snapshot file or a backup
    console, proxy              the web console; proxies and TCP gateway
    monitoring, router          health, metrics and the activity report; HTTP requests to handlers
    backup, v2, v3              continuous backup; the two APIs
    replica                     one member's log, state machines and snapshots
    access, bootstrap           who may do what, in both APIs; start-up
    discovery                   finding the initial members
    audit, credentials, engine  the audit log; passwords and tokens; the storage engine's jobs
    settings                    flags, environment variables and the configuration file
"""
