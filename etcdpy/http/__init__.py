"""HTTP without etcd: from sockets and bytes to requests, and from answers back.

The main object is `server.Server`, of which members and proxies have one for each kind of client:

    server = ...                    # a subclass, whose `serve` answers
    await server.start(listeners)   # accepts, and stays silent
    server.set_ready()              # answers
    await server.stop()             # cuts

`connection` is the socket's side, with etcd's manners.  Each request that comes there becomes an
`exchange`, which is ended by whoever answers it.  `receiver`, `heads` and `chunks` turn bytes into
requests or refusals by etcd's rules, without I/O; `target`, `form` and `body_buffer` read what they
ask for, `wire` writes the answer.  `http2` has the same for gRPC, and `stream` makes exchanges of
the other requests that arrive over HTTP/2.
"""
