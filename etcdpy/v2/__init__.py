"""v2: etcd's v2 API over HTTP/1, and what a member does for its tree (expiry, quota, sweeping).

The main object is `server.HttpServer`.  It gives requests for keys to `keys_api` and all others to
a handler that `routes` finds.  They see the member as a `backend.Backend`, which `own_member` makes
of it.
"""
