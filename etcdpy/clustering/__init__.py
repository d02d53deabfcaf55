"""Clustering: a member's life among others, once it runs.

`members` keeps the other members and the ways to them in step with the rows of the tree;
`conf_changes` is the form of a change of members in the log, `reconfiguration` the way from an
operator's wish to its result, `versions` the release that all agree on.  `early_election` and
`handover` shorten elections, `timeout_causes` has words for requests that were too late, and
`clocks` has this machine's clock, and watches how far the members' are apart.
"""
