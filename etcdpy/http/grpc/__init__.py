"""http2: HTTP/2 and gRPC, for whatever services; nothing here knows etcd.

The main object is `connection.Connection`, a protocol for asyncio's transports, for each client:

    server = GrpcServer(owner, Grpc({b"/package.Service/Name": method}), loop, busy_wait)
    connection = Connection(server, arrival)

`connection` reads frames and finds the call's `methods.Method`, which answers a `calls.Call` now or
later: no task, future or timer is made for it.  `sender` is the way out that a connection's calls
share.  `frames`, `fields`, `huffman`, `heads`, `header_blocks` and `messages` turn bytes into
values and back, without I/O; `patience`, `pings` and `deadlines` bound what a client may take.
`receive_queue` buffers the requests of a call, and `admission` applies backpressure to those of a connection.
`http_call` and `translation` carry the requests that are not gRPC.

The other side is `client_connection`, without I/O as well; `client` carries its bytes on a loop and
`blocking_client` without one.  Both return a status where a call fails, and raise nothing.
"""
