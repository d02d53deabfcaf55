"""etcd's v2 API over HTTP/1, and the quota of the v2 store.

`server.router` passes requests for keys to `keys_api`, and all others to the handler that `routes`
selects. `plans` parses a key request. Handlers access the member through the `backend.Backend`
interface, which `member_backend` implements. `traffic` counts the key requests for the metrics.
"""
