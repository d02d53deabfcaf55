"""etcd's v2 API over HTTP, and the quota of the v2 store.

`server.router` passes requests for keys to `keys_api`, and all others to the handler that `routes`
selects. A key request becomes one of the `plans`, runs in `reading`, `writing` or `waiting`, and
ends in `responses`. Handlers reach the member through `member_backend`. The keys are in `tree`.
"""
