"""The v2 proxy, which serves the v2 API on behalf of a cluster's members.

The main object is `server.ProxyServer`. It handles each request (`http.exchange`) in one of three
ways: it responds itself (`routing`), forwards the request to a member (`relay`, `upstream`), or, if
watch coalescing is enabled, adds it to a shared watch (`watches`, `sharing`). `refresher` polls the
member list, `reachable` selects its usable URLs, and `failover` chooses which member to try. This
package reads no settings and does not interpret values.
"""
