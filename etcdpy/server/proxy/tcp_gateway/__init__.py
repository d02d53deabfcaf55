"""The TCP gateway (`etcdpy gateway start`), which forwards connections to a cluster's members.

The main object is `service.Gateway`:

    gateway = Gateway(endpoints, retry_delay_s, connections_max)
    await gateway.serve(listener)   # until it is cancelled

`startup` reads the endpoints from the settings or from DNS SRV records, `endpoints` picks one for
each connection, and `tunnel` copies bytes in both directions. The gateway never inspects the
traffic, so clients negotiate TLS directly with the member.
"""
