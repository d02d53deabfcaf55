"""The gRPC proxy (`etcdpy grpc-proxy start`), which serves the v3 API on behalf of a cluster.

The main objects are the services and their server:

    cluster = Namespace(AsyncChannel(endpoints), b"prefix/")
    methods = services.methods_of(Shared(cluster), registry)
    server.GrpcProxy(Grpc(methods), ...)

`members` defines the interface for calling the cluster. `forwarding` relays calls unchanged, `kv`
caches reads, `watch` and `keep_alives` coalesce watches and lease renewals, and `cluster` lists the
proxies as members. `namespace` and `ordering` are optional wrappers around the cluster interface.
The proxy stores no keys apart from its read cache.
"""
