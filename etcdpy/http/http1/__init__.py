"""The HTTP/1 protocol, as etcd's server speaks it.

`connection` handles one client's requests in order. `receiver` and `chunks` parse its bytes into
requests or error responses, without I/O.
"""
