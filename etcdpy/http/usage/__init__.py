"""What a member's clients are doing: usage accounting and rate limits.

A member has one `usage.Usage`. Each connection gets an `origin.Origin` from it, which finds the
account of a request. A request adds to that account's integers, and `Usage.tick` folds the accounts
into tables of limited size, from which `Usage.snapshot` is made. `limits.RateLimiter` decides
whether a client may make a request. `past.Past` keeps a day of usage in coarser steps, and
`deletions.DeletionLog` the large deletions.

Nothing here is replicated, and no memory grows with the number of clients or keys.

Accounting and rate limits together use at most 16 MiB. Delayed rejections take up to 10 MiB more,
and the records of past periods 12 MB.
"""
