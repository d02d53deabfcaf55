"""A gRPC server and client, with their HTTP/2 connections. Nothing here is specific to etcd.

The main object is `connection.Connection`, the asyncio protocol of one client connection:

    server = GrpcServer(owner, Grpc({b"/package.Service/Name": method}), loop)
    connection = Connection(server, info)

`reader` parses frames and passes each `calls.Call` to its `methods.Method`, which responds now or
later. No task, future or timer is created per call. The other server modules are:

- `sender` writes the frames of all calls on a connection.
- `send_queue` buffers a response until flow control allows it to be sent.
- `receive_queue` buffers the requests of a call.
- `admission` applies backpressure to the requests of a connection.
- `request_head` parses request headers, and `messages` parses gRPC messages. Neither does I/O.
- `ping_policy` limits pings, and `deadlines` limits the duration of calls.
- `failures` chooses the status of a call whose handler raised an exception.
- `http_call` carries the requests that are not gRPC.

The client side is `client_connection` and `client_call`, which do no I/O; `client` runs them on an
event loop. A failed call returns a status and does not raise.

HTTP/2 and gRPC are our own code, because the available libraries take far longer per call.
"""
