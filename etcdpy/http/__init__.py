"""The HTTP server: it parses requests from sockets and writes responses. It knows nothing of etcd.

The handler of `/v2/keys` is `etcdpy.server.v2.keys_api`, and `etcdpy.server.router` calls it.
The main object here is `server.Server`. That router and the proxies subclass it:

    server = ...                    # a subclass, whose `serve` handles each request
    await server.start(listeners)   # accepts connections, but does not respond yet
    server.set_ready()              # starts serving
    await server.stop()             # closes all connections

Each request becomes an `exchange`, which its handler must end. A connection comes from `sockets`,
and speaks `http1` or `grpc`, whose wire format is in `http2`. `stream` turns the HTTP/2 requests
that are not gRPC into exchanges. `messages` parses requests and encodes responses. `tls` builds the
TLS contexts, `overload` limits memory and time, and `usage` counts and limits each client's
requests. `known_clients` has every rule that recognizes a particular client.

A gRPC `Call` and its collaborators call each other for every request. The imports that close this
cycle are only for type checking, and name concrete classes because compiled code calls those
directly.

Backpressure has asyncio's names at every layer. When a client stops reading, the connection sets
`is_writing_paused` and calls `pause_writing` on the producer of the response, and later
`resume_writing`. A coroutine awaits `FlowControl.drain` instead. A gRPC method checks
`Call.waiting_bytes` after sending, and also gets `resume_writing`. `send_timeout` disconnects a
client that reads nothing for too long. In the other direction, `pause_reading` and `resume_reading`
slow down a client that sends faster than its requests are handled.

A request should leave no reference cycle, because loaded data is frozen and a full collection
pauses the server. `tests/integration/limits/test_garbage.py` checks every kind of request.
"""
