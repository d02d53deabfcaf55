"""The activity report: the state and the load of all members, for etcdctl and the console.

`Reporter.render` authenticates the caller (`access`), collects a `Sample` from this member
(`sampler`) and from each peer (`collector`, `peer_route`), and merges the samples into one JSON
document that is filtered for the caller (`document`, `rankings`, `situation`, `totals`). For a past
`period`, the samples hold the usage and the large deletions of that period.

The report needs no quorum and writes nothing. No work is done between requests, and the work for a
request must not grow with the number of keys, leases or watchers.
"""
