"""The gRPC services of etcd's v3 API.

    methods = services.methods_of(backend, loop)      # by path, for the gRPC server

Each service (`kv`, `watch`, `lease` and so on) has a function that returns its methods, and
`services` combines them. They reach the member only through `backend.Backend`, which
`member_backend.V3Backend` implements.

Nothing here may block the event loop. There are four ways to wait:

1. For a result, such as an applied proposal or a read index: pass a waiter (`waiters`), or a plain
callback if the operation cannot fail.
2. For CPU time: add a job to the `scheduler`, which runs it in steps of about a millisecond.
3. For a point in time: set a timer with `Loop.call_later` or `Backend.repeat`.
4. For a sequence of steps off the hot path: write a coroutine (`async_methods`). Locks, elections,
membership changes, the corruption check and the JSON gateway do this.

The KV, Watch and Lease services use only the first three, so their calls need no task or future.
"""
