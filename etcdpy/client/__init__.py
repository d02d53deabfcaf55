"""The Python clients for the v3 API, built on the client core in `core`.

`client.Client` and `async_client.AsyncClient` are thin facades with the same methods. All logic is
in modules without I/O: `arguments` and `settings` validate what the caller passes; `kv` and `txn`
return a `Call`, which holds a request and the decoder of its response; `errors` turns a status into
an exception. `blocking.Caller` and `aio.AsyncCaller` execute calls. Where the two clients'
methods differ only by `await`, `twins` defines the blocking one from the asyncio one.

Nothing that `Client` imports may import asyncio or the protobuf library.
"""
