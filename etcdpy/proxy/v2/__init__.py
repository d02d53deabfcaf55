"""The v2 proxy: answers that API's clients in the place of a cluster's members.

`server.ProxyServer` is the main object.  A request (`http.exchange`) is answered here (`routing`),
handed to a member and its answer handed back (`relay`, `upstream`), or, where watches are
coalesced, joined to one watch that many share (`watches`, by the rule of `sharing`).  Which members
there are is asked again and again (`refreshing`), and who of them is tried is `failover`'s
part.  Nothing here reads settings, and nothing decides what a key is worth.
"""
